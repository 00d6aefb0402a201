version: 2
updates:
  # These two modules must require the same version of each library that they share, so one pull request updates both.
  # workflows/tidy.yml then updates their indirect requirements.
  - package-ecosystem: gomod
    directories: ["/", "/e2e"]
    schedule:
      interval: weekly
    commit-message:
      prefix: deps
    groups:
      go:
        patterns: ["*"]

  # This module follows the reference implementation, so its versions may differ from the product's.
  - package-ecosystem: gomod
    directory: /e2e/interop
    schedule:
      interval: weekly
    commit-message:
      prefix: interop
    groups:
      interop:
        patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    commit-message:
      prefix: ci
    groups:
      actions:
        patterns: ["*"]
