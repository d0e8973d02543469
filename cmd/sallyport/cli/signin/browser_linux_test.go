package signin

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestBrowserEnvironmentVariableSelectsTheProgramThatOpensURLs(t *testing.T) {
	const address = "https://gateway.example/?a=%s&b=$(c) d"
	dir := t.TempDir()
	opened := filepath.Join(dir, "opened")
	if err := syscall.Mkfifo(opened, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"browser", "my browser"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\nprintf '[%s]' \"$@\" >\"$OPENED\"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for name, value := range map[string]string{"PATH": dir, "OPENED": opened, "DISPLAY": "", "WAYLAND_DISPLAY": ""} {
		t.Setenv(name, value)
	}
	for variable, want := range map[string]string{
		"":                    "",
		"missing":             "",
		dir + "/my browser":   "[" + address + "]",
		"missing: :browser":   "[" + address + "]",
		"browser --tab":       "[--tab][" + address + "]",
		"browser --url=%s -n": "[--url=" + address + "][-n]",
	} {
		t.Setenv("BROWSER", variable)
		var got []byte
		var err error
		if OpenBrowser(address) {
			got, err = os.ReadFile(opened)
		}
		if string(got) != want {
			t.Errorf("BROWSER=%s: arguments = %q (err %v), want %q", variable, got, err, want)
		}
	}
}
