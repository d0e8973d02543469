package api

import "github.com/sallyport-gateway/sallyport/raftfsm"

// UsesVault reports whether any upstream refers to a secret in Vault.
func UsesVault(v raftfsm.View) bool {
	for u := range v.Upstreams() {
		if len(u.SecretRefs) > 0 {
			return true
		}
	}
	return false
}
