# Dependabot updates each module separately, and only its direct requirements. The e2e module also lists the root module's requirements,
# and does not build until they agree. This workflow adds the result of make tidy to Dependabot's pull requests.
name: Tidy

on:
  pull_request:
    paths: [go.mod, e2e/go.mod]

permissions:
  contents: read

jobs:
  tidy:
    if: github.event.pull_request.user.login == 'dependabot[bot]' && github.event.pull_request.head.repo.full_name == github.repository
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    # make tidy downloads the new versions, but runs none of their code.
    permissions:
      contents: write
      actions: write
    steps:
      - uses: actions/checkout@v7
        with:
          ref: ${{ github.head_ref }}
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
          cache: false
      - run: make tidy
      # "[dependabot skip]" lets Dependabot overwrite the commit when it rebases.
      # A push with this token does not start the tests, so they are started explicitly.
      - name: Push and test the changes
        run: |
          git diff --quiet && exit 0
          git config user.name 'github-actions[bot]'
          git config user.email '41898282+github-actions[bot]@users.noreply.github.com'
          git commit --all -m 'deps: run make tidy' -m '[dependabot skip]'
          git push
          gh workflow run test.yml --ref "$GITHUB_HEAD_REF"
        env:
          GH_TOKEN: ${{ github.token }}
