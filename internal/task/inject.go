//go:build !faults

package task

// InjectPanic does nothing. In builds with the tag "faults" it marks a point at which a test can cause a panic.
func InjectPanic[Data ~string | ~[]byte](string, Data) {}
