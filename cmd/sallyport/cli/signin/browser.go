package signin

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// OpenBrowser opens address in a browser, and reports whether it could start one. It first tries the commands that BROWSER lists, because
// remote editors set that variable to reach the browser on the user's own machine.
func OpenBrowser(address string) bool {
	for _, entry := range filepath.SplitList(os.Getenv("BROWSER")) {
		if strings.TrimSpace(entry) != "" && startBrowser(browserCommand(entry, address)) {
			return true
		}
	}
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
	return startBrowser(command)
}

// browserCommand returns the command for an entry of BROWSER: a program's path, or words in which %s stands for the address. It uses no
// shell, because the address comes from the network.
func browserCommand(entry, address string) *exec.Cmd {
	if _, err := exec.LookPath(entry); err == nil {
		return exec.Command(entry, address)
	}
	if !strings.Contains(entry, "%s") {
		entry += " %s"
	}
	words := strings.Fields(entry)
	program, args := words[0], words[1:]
	for i, arg := range args {
		args[i] = strings.ReplaceAll(arg, "%s", address)
	}
	return exec.Command(program, args...)
}

// startBrowser gives the command neither stdin nor stdout, which may carry MCP.
func startBrowser(command *exec.Cmd) bool {
	if command.Start() != nil {
		return false
	}
	go func() { _ = command.Wait() }() // the exit status does not show whether the page opened
	return true
}
