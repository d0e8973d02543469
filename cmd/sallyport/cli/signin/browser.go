package signin

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

// OpenBrowser opens address in the desktop's browser, and reports whether it could start one.
func OpenBrowser(address string) bool {
	var command *exec.Cmd
	switch runtime.GOOS {
	case "darwin":
		command = exec.Command("open", address)
	case "windows":
		// An MCP client's configuration can replace PATH with one that lacks System32.
		program := filepath.Join(cmp.Or(os.Getenv("SystemRoot"), `C:\Windows`), "System32", "rundll32.exe")
		command = exec.Command(program, "url.dll,FileProtocolHandler", address)
	default:
		if os.Getenv("DISPLAY") == "" && os.Getenv("WAYLAND_DISPLAY") == "" {
			return false // xdg-open would start a text browser, which takes over the terminal
		}
		command = exec.Command("xdg-open", address)
	}
	if command.Start() != nil {
		return false
	}
	go func() { _ = command.Wait() }() // the exit status does not show whether the page opened
	return true
}
