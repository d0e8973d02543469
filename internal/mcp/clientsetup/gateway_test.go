package clientsetup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestGeneratedClientSettingsKeepTheQueryOfTheGatewayURL(t *testing.T) {
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"resource":"https://gateway.example/mcp","registration_endpoint":"https://gateway.example/oauth/register"}`)
	}))
	defer gateway.Close()
	const query = "?upstreams=crm,mail&tools=search"
	g := Gateway{URL: gateway.URL + "/mcp" + query, Program: "sallyport"}
	if err := g.Discover(t.Context(), gateway.Client()); err != nil {
		t.Fatal(err)
	}
	if g.name() != "sallyport" {
		t.Errorf("the server is named %q, want sallyport", g.name())
	}
	for _, client := range Clients() {
		s, err := For(client, g)
		if err != nil || !strings.Contains(s.Text, "https://gateway.example/mcp"+query) {
			t.Errorf("%s: got %q (err %v), want the URL with its query", client, s.Text, err)
		}
	}
	if s, _ := For("vscode", g); !strings.Contains(s.Link, escape(query)) {
		t.Errorf("the install link is %s, want the query in it", s.Link)
	}
}
