package addresses

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSeparateMCPHostAcceptsCallsAndRedirectsPagesToThePublicURL(t *testing.T) {
	state := statetest.New(t, "https://gateway.example")
	state.Must(&raftfsm.PutSettings{Settings: raftfsm.Settings{
		Name: raftfsm.SettingsName, PublicURL: "https://gateway.example", MCPURL: "https://mcp.example",
	}})
	pages := RedirectFromMCPURL(state.Read, http.NotFoundHandler())
	for host, want := range map[string]struct {
		allowed  bool
		location string
	}{
		"mcp.example":      {true, "https://gateway.example/login?next=x"},
		"MCP.example:8443": {true, "https://gateway.example/login?next=x"},
		"gateway.example":  {true, ""},
		"other.example":    {false, ""},
	} {
		w := httptest.NewRecorder()
		pages.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "https://"+host+"/login?next=x", nil))
		allowed, location := Hosts{Read: state.Read}.AllowsHost(host), w.Header().Get("Location")
		if allowed != want.allowed || location != want.location {
			t.Errorf("%s: allowed is %t and the redirect %q, want %+v", host, allowed, location, want)
		}
	}
}

func TestRequestOriginMustMatchAnAllowedOriginExactly(t *testing.T) {
	state := statetest.New(t, "https://gateway.example")
	state.Must(&raftfsm.PutSettings{Settings: raftfsm.Settings{
		Name: raftfsm.SettingsName, PublicURL: "https://gateway.example", AllowedOrigins: []string{"https://chat.example"},
	}})
	hosts := Hosts{Read: state.Read}
	for origin, want := range map[string]bool{
		"https://chat.example":       true,
		"https://gateway.example":    true,
		"http://127.0.0.1:6274":      true,
		"http://chat.example":        false,
		"https://chat.example:8443":  false,
		"https://www.chat.example":   false,
		"https://chat.example.other": false,
		"file://gateway.example":     false,
		"https://":                   false,
		"null":                       false,
	} {
		if got := hosts.AllowsOrigin(origin); got != want {
			t.Errorf("AllowsOrigin(%q) = %t, want %t", origin, got, want)
		}
	}
	if hosts.AllowsHost("chat.example") {
		t.Error("the host of a listed origin is accepted as a name of the gateway")
	}
}
