package cli

import (
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sallyport-gateway/sallyport/internal/testing/vaulttest"
)

// startVault starts a fake Vault and points the script's environment at it. Its secret kv/data/echo contains the API key of the
// server from startUpstream.
func startVault(ts *testscript.TestScript, _ bool, _ []string) {
	s := vaulttest.New()
	ts.Defer(s.Close)
	s.Configure(ts.Setenv)
	s.Put("kv/data/echo", map[string]string{"token": "upstream-secret"})
}
