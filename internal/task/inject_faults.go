//go:build faults

package task

import (
	"os"
	"path/filepath"
	"strings"
)

// panicsVariable is the environment variable with the directory in which a fault test orders panics.
const panicsVariable = "SALLYPORT_FAULT_PANICS"

// InjectPanic panics while that directory has a file with the name of the point, and data contains the file's content. The panic's value
// quotes data, as that of a careless parser would.
func InjectPanic[Data ~string | ~[]byte](point string, data Data) {
	dir := os.Getenv(panicsVariable)
	if dir == "" {
		return
	}
	trigger, err := os.ReadFile(filepath.Join(dir, point))
	if err == nil && len(trigger) > 0 && strings.Contains(string(data), string(trigger)) {
		panic("injected at " + point + ": " + string(data))
	}
}
