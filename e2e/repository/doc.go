// Package repository checks that the documentation matches the code, and that the code follows the documented rules for imports,
// dependencies and style. It contains only tests.
package repository
