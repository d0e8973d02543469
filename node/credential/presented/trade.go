package presented

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// SealSubject seals a user's access token that an agent trades for one of the gateway, so that only voters can read it. path is the MCP
// endpoint that the new token is for, or empty for all. The result is nil if no upstream there exchanges presented tokens.
func SealSubject(view raftfsm.View, keys credential.Keys, path, user string, token crypto.Secret) ([]byte, error) {
	for u := range view.Upstreams() {
		if u.PresentedToken && isServedAt(view, u, path) {
			return keys.Named(raftfsm.KeyringControl).Seal(token, subjectBinding(user))
		}
	}
	return nil, nil
}

func isServedAt(view raftfsm.View, u *raftfsm.Upstream, path string) bool {
	if name, isSet := strings.CutPrefix(path, "/mcp/sets/"); isSet {
		set, exists := view.Toolset(name)
		return exists && toolset.Covers(set, u)
	}
	return path == "" || path == "/mcp" || path == "/mcp/"+u.Name
}

func subjectBinding(user string) crypto.Binding {
	return crypto.Binding{Kind: "subject-token", ID: user}
}
