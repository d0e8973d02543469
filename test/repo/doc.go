// Package repo tests the repository as a whole: which packages may import which, the rules of style that no linter has, that a panic in a
// server stops only one task, the script of CI, and that the program installs and compiles on every platform.
package repo
