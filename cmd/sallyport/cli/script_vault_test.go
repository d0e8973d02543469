package cli

import (
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sallyport-gateway/sallyport/internal/testing/vaulttest"
)

// startVault runs a fake Vault and sets the variables for it. kv/data/echo holds the key that startUpstream wants.
func startVault(ts *testscript.TestScript, _ bool, _ []string) {
	s := vaulttest.New()
	ts.Defer(s.Close)
	s.Configure(ts.Setenv)
	s.Put("kv/data/echo", map[string]string{"token": "upstream-secret"})
}
