package signin

import (
	"os"
	"os/exec"
	"runtime"
)

// OpenBrowser opens address in the desktop's browser, and reports whether it could start one.
func OpenBrowser(address string) bool {
	var command *exec.Cmd
	switch runtime.GOOS {
	case "darwin":
		command = exec.Command("open", address)
	case "windows":
		command = exec.Command("rundll32", "url.dll,FileProtocolHandler", address)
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
