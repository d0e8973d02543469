package profile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestTokensAreStoredPerURLAndAgent(t *testing.T) {
	tokens := map[string]crypto.Secret{}
	for _, name := range []string{"earlier", "a", "b", "c", "renewed"} {
		tokens[name] = newToken(t, crypto.GatewayToken)
	}
	type save struct {
		path, agent, token string
		takesPlace         bool
	}
	type look struct{ path, agent, preferred, want, wantErr string }
	cases := map[string]struct {
		// earlier makes the test start with a token in the format of older Sallyport versions, which stored one token per node.
		earlier bool
		saves   []save
		looks   []look
	}{
		"earlier profile": {
			earlier: true,
			looks:   []look{{path: "/mcp/x", want: "earlier"}, {path: "", want: "earlier"}, {path: "", preferred: "/mcp/x", want: "earlier"}},
		},
		"earlier profile, one URL since": {
			earlier: true, saves: []save{{path: "/mcp/x", agent: "a", token: "a"}},
			looks: []look{{path: "/mcp/x", want: "a"}, {path: "/mcp/y", want: "earlier"}, {path: "/mcp", want: "earlier"}},
		},
		"two URLs": {
			saves: []save{{path: "/mcp/x", agent: "a", token: "a"}, {path: "/mcp", agent: "b", token: "b"}},
			looks: []look{
				{path: "/mcp/x", want: "a"},
				{path: "/mcp/x/", want: "a"},
				{path: "/mcp", want: "b"},
				{path: "/mcp/y"},
				{path: "", preferred: "/mcp/x", want: "a"},
				{path: "", preferred: "/mcp/y", want: "b"},
				{path: "", wantErr: "name one of these"},
			},
		},
		"two agents at one URL": {
			saves: []save{{path: "/mcp", agent: "a", token: "a"}, {path: "/mcp", agent: "b", token: "b"}},
			looks: []look{
				{path: "/mcp", want: "a"},
				{path: "/mcp", agent: "a", want: "a"},
				{path: "/mcp", agent: "b", want: "b"},
				{path: "/mcp", agent: "c", wantErr: "no token of agent c"},
			},
		},
		"another takes the place": {
			saves: []save{{path: "/mcp", agent: "a", token: "a"}, {path: "/mcp", agent: "b", token: "b", takesPlace: true}},
			looks: []look{{path: "/mcp", want: "b"}, {path: "/mcp", agent: "a", want: "a"}},
		},
		"renewed": {
			saves: []save{{path: "/mcp", agent: "a", token: "a"}, {path: "/mcp", agent: "a", token: "renewed"}},
			looks: []look{{path: "/mcp", want: "renewed"}},
		},
		"only one": {
			saves: []save{{path: "/mcp/x", agent: "a", token: "a"}},
			looks: []look{{path: "", want: "a"}, {path: "", preferred: "/mcp/y", want: "a"}, {path: "/mcp/y"}},
		},
		"of the node": {
			saves: []save{{path: "", agent: "a", token: "a"}, {path: "/mcp/x", agent: "c", token: "c"}},
			looks: []look{{path: "/mcp/y", want: "a"}, {path: "/mcp/x", want: "c"}},
		},
	}
	for name, c := range cases {
		for store, ring := range map[string]*memoryRing{"keyring": workingRing(), "file": brokenRing()} {
			t.Run(name+", "+store, func(t *testing.T) {
				dir := t.TempDir()
				if c.earlier {
					keepAsEarlier(t, dir, ring, tokens["earlier"])
				}
				p := mustLoad(t, dir, nil, ring)
				for _, s := range c.saves {
					if _, err := p.SaveToken(node+s.path, s.agent, tokens[s.token], s.takesPlace); err != nil {
						t.Fatal(err)
					}
				}
				p = mustLoad(t, dir, nil, ring)
				for _, l := range c.looks {
					access, err := p.As(l.agent, l.preferred).Resolve(node+l.path, crypto.GatewayToken)
					if l.wantErr != "" {
						if err == nil || !strings.Contains(err.Error(), l.wantErr) {
							t.Errorf("%+v: err = %v, want %q", l, err, l.wantErr)
						}
					} else if err != nil || !access.Token.Equal(tokens[l.want]) {
						t.Errorf("%+v: Resolve did not return the wanted token (err %v)", l, err)
					}
				}
			})
		}
	}
}

// keepAsEarlier stores a token in the format of earlier versions, which kept one token per node.
func keepAsEarlier(t *testing.T, dir string, ring *memoryRing, token crypto.Secret) {
	t.Helper()
	place := inKeyring
	if err := ring.Set(keyringService, "gateway token for "+node, token.ExposeString()); err != nil {
		place = inFile
		if err := os.Mkdir(filepath.Join(dir, "tokens"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "tokens", "gateway_https_127.0.0.1_3a8443"), token.Expose(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	file := "addr: " + node + "\nnodes:\n  " + node + ":\n    tokens:\n      spt_: " + place + "\n"
	if err := os.WriteFile(filepath.Join(dir, fileName), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestStoredTokenLookupReturnsTheDefaultAgentsToken(t *testing.T) {
	p := mustLoad(t, t.TempDir(), environment{"SALLYPORT_TOKEN": "another"}, workingRing())
	token := newToken(t, crypto.GatewayToken)
	if _, err := p.SaveToken(node+"/mcp/x", "a", token, false); err != nil {
		t.Fatal(err)
	}
	if kept, agent, err := p.StoredToken(node + "/mcp/x"); err != nil || agent != "a" || !kept.Equal(token) {
		t.Errorf("StoredToken = %q, %v, want agent \"a\" and its token", agent, err)
	}
	if kept, agent, err := p.StoredToken(node + "/mcp"); err != nil || agent != "" || !kept.Empty() {
		t.Errorf("StoredToken for another URL = %q, %v, want no agent and no token", agent, err)
	}
}
