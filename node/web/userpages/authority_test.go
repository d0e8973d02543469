package userpages

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp/clientsetup"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSetupPageOffersTheClusterCAOnlyWhereItIsNeeded(t *testing.T) {
	f := newFixture(t)
	const pem = "the cluster's certificates"
	stored, _ := f.state.Read().Cluster()
	cluster := *stored
	cluster.CACert = []byte(pem)
	f.state.Must(&raftfsm.PutCluster{Cluster: cluster})
	f.signIn(f.browser, "alice")
	get := func(query string) *view { return f.browser.get(f.gateway.URL + "/servers?" + query) }
	if strings.Contains(get("setup=all").body, authorityFile) {
		t.Error("a gateway with another certificate offers the cluster's CA")
	}
	f.console.usesClusterCA = true
	get("setup=all").assertPage(t, http.StatusOK, fmt.Sprintf("%x", sha256.Sum256([]byte(pem))), "Do not add the file", "SALLYPORT_CACERT")
	if got := get("download=ca").body; got != pem {
		t.Errorf("the download is %q, want %q", got, pem)
	}
	if strings.Contains(get("setup=all&trust=system").body, authorityFile) {
		t.Error("the settings for a computer that trusts the gateway need the file")
	}
}

// The test covers every client on the setup page, so it fails if a new terminal client is added that trustAuthority does not handle.
func TestSetupInstructionsLimitTrustInTheClusterCAToTheMCPClient(t *testing.T) {
	g := clientsetup.Gateway{URL: "https://gateway.example/mcp", Program: "sallyport", SignIn: true, Documents: true, Registration: true}
	clients, err := clientsetup.All(g)
	if err != nil {
		t.Fatal(err)
	}
	for _, client := range clients {
		s, err := trustAuthority(client, g)
		isExpanded := !strings.Contains(s.Text, "~") || strings.Contains(s.Text, "SALLYPORT_CACERT")
		if err != nil || !strings.Contains(s.Text, authorityFile) || strings.Contains(s.Text, "export ") || !isExpanded {
			t.Errorf("%s gets %s (error %v), want a usable path of the file for this program only", client.Title, s.Text, err)
		}
	}
}
