package task

import (
	"os"
	"path/filepath"
	"strings"
)

// panicsVariable names the environment variable with the directory in which a fault test orders panics. Only the linker sets it, with -X
// in `make test-faults`, so no flag or environment variable can enable panics in the ordinary program. A build tag would do the same, but
// most packages depend on this one and would be compiled a second time.
var panicsVariable string

// InjectPanic marks a point at which a fault test can cause a panic. In the ordinary program it does nothing.
func InjectPanic[Data ~string | ~[]byte](point string, data Data) {
	if panicsVariable != "" {
		panicIfOrdered(point, string(data))
	}
}

// panicIfOrdered panics while the test's directory has a file with the name of the point, and data contains the file's content. The
// panic's value quotes data, as that of a careless parser would.
func panicIfOrdered(point, data string) {
	dir := os.Getenv(panicsVariable)
	if dir == "" {
		return
	}
	trigger, err := os.ReadFile(filepath.Join(dir, point))
	if err == nil && len(trigger) > 0 && strings.Contains(data, string(trigger)) {
		panic("injected at " + point + ": " + data)
	}
}
