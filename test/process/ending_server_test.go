package process

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"
)

// notebook is an MCP server that binds a session to the account whose key has opened it, as Notion's does. It has sessions at /sessions,
// speaks stateless MCP at /stateless and /pinned, and is its own authorization server.
// Each of its keys and tokens begins with "ACCOUNT.".
type notebook struct {
	*httptest.Server

	mu       sync.Mutex        // protects the following
	signedIn string            // the account for which /authorize issues codes
	owners   map[string]string // the account of each session
	calls    map[string]int    // by tool
	streams  []*http.Request
}

func newNotebook(t *testing.T) *notebook {
	n := &notebook{owners: map[string]string{}, calls: map[string]int{}}
	routes := http.NewServeMux()
	routes.HandleFunc("/sessions", n.serveMCP)
	routes.HandleFunc("/stateless", n.serveMCP)
	routes.HandleFunc("/pinned", n.serveMCP)
	routes.HandleFunc("/authorize", n.authorize)
	routes.HandleFunc("/token", issueNotebookToken)
	n.Server = httptest.NewUnstartedServer(routes)
	n.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	n.EnableHTTP2 = true
	n.StartTLS()
	t.Cleanup(func() {
		_ = n.Config.Close() // otherwise Close would wait for the gateway's streams
		n.Close()
	})
	return n
}

func keyOf(account string) string { return account + ".0f9a8b7c6d5e4" }

func accountOf(r *http.Request) string {
	if len(r.TLS.PeerCertificates) > 0 {
		return r.TLS.PeerCertificates[0].Subject.CommonName
	}
	key := cmp.Or(r.Header.Get("X-Key"), r.URL.Query().Get("key"), strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
	account, _, _ := strings.Cut(key, ".")
	return account
}

// certificateOf returns an account's client certificate and its key, which are the same each time.
func certificateOf(t *testing.T, account string) (certificate, key []byte) {
	seed := sha256.Sum256([]byte(account))
	private := ed25519.NewKeyFromSeed(seed[:])
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: account}, NotAfter: time.Unix(1<<33, 0)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err == nil {
		key, err = x509.MarshalPKCS8PrivateKey(private)
	}
	if err != nil {
		t.Fatal(err)
	}
	return encodePEM("CERTIFICATE", certificate), encodePEM("PRIVATE KEY", key)
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func (n *notebook) signIn(account string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.signedIn = account
}

func (n *notebook) authorize(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	answer := url.Values{"code": {n.signedIn + "." + rand.Text()}, "state": {r.FormValue("state")}}
	http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+answer.Encode(), http.StatusFound)
}

func issueNotebookToken(w http.ResponseWriter, r *http.Request) {
	_, password, _ := r.BasicAuth()
	account, _, _ := strings.Cut(cmp.Or(r.FormValue("code"), r.FormValue("refresh_token"), r.FormValue("client_secret"), password), ".")
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"token_type":"Bearer","expires_in":3600,"access_token":%q,"refresh_token":%q}`,
		account+"."+rand.Text(), account+"."+rand.Text())
}

type notebookMessage struct {
	ID     json.RawMessage
	Method string
	Params struct{ Name string }
}

func (n *notebook) serveMCP(w http.ResponseWriter, r *http.Request) {
	var m notebookMessage
	_ = json.NewDecoder(r.Body).Decode(&m) // GET and DELETE have no body
	switch {
	case accountOf(r) == "":
		w.WriteHeader(http.StatusUnauthorized)
	case m.Method == "server/discover" && r.URL.Path == "/sessions":
		w.WriteHeader(http.StatusNotFound)
	case r.Method == http.MethodGet, m.Method == "subscriptions/listen":
		n.stream(w, r)
	case m.ID == nil:
		w.WriteHeader(http.StatusAccepted)
	default:
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{%s}}`, m.ID, n.result(w.Header(), r, m))
	}
}

// result returns the members of a request's result.
func (n *notebook) result(response http.Header, r *http.Request, m notebookMessage) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	const complete = `"resultType":"complete",`
	const capabilities = `"capabilities":{"tools":{"listChanged":true},"prompts":{"listChanged":true}}`
	session := r.Header.Get("Mcp-Session-Id")
	owner := cmp.Or(n.owners[session], accountOf(r))
	switch m.Method {
	case "initialize":
		session = rand.Text()
		n.owners[session] = owner
		response.Set("Mcp-Session-Id", session)
		return `"protocolVersion":"2025-11-25","serverInfo":{"name":"notebook","version":"1"},` + capabilities
	case "server/discover":
		return complete + `"supportedVersions":["2026-07-28"],` + capabilities
	case "tools/list":
		var tools []string
		for _, name := range []string{"whoami", "capped", "counted", "guarded", "task", "ask", "only_for_" + owner} {
			tools = append(tools, `{"name":"`+name+`","inputSchema":{"type":"object"}}`)
		}
		return complete + `"ttlMs":3600000,"cacheScope":"private","tools":[` + strings.Join(tools, ",") + `]`
	case "prompts/list":
		return complete + `"prompts":[]`
	case "tasks/get":
		return complete + `"taskId":"1","status":"working"`
	}
	n.calls[m.Params.Name]++
	switch m.Params.Name {
	case "task":
		return `"resultType":"task","taskId":"1","status":"working"`
	case "ask":
		return `"resultType":"input_required","requestState":"1"`
	}
	return complete + fmt.Sprintf(`"content":[{"type":"text","text":"as %s, sent by %s, in session %s"}]`, owner, accountOf(r), session)
}

// stream keeps announcing changes. The gateway checks a stream before each message, and a quiet one only every ten seconds.
func (n *notebook) stream(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	n.streams = append(n.streams, r)
	n.mu.Unlock()
	w.Header().Set("Content-Type", "text/event-stream")
	const event = `data: {"jsonrpc":"2.0","method":"notifications/%s","params":{"notifications":{"toolsListChanged":true}}}` + "\n\n"
	if r.Method == http.MethodPost {
		fmt.Fprintf(w, event, "subscriptions/acknowledged")
	}
	for {
		fmt.Fprintf(w, event, "prompts/list_changed")
		_ = http.NewResponseController(w).Flush()
		select {
		case <-time.After(100 * time.Millisecond):
		case <-r.Context().Done():
			return
		}
	}
}

func (n *notebook) openStreams() (open []*http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range n.streams {
		if r.Context().Err() == nil {
			open = append(open, r)
		}
	}
	return open
}

func (n *notebook) countCalls(tool string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.calls[tool]
}

// stdioNotebook is the notebook as a shell script for `sallyport host`. Its session is its process.
const stdioNotebook = `
while read -r line; do
	case $line in *'"id":'*) ;; *) continue ;; esac
	id=${line#*'"id":'}
	case $line in
	*server/discover*) answer='"error":{"code":-32601,"message":"no"}' ;;
	*'"initialize"'*) answer='"result":{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"serverInfo":{"name":"n","version":"1"}}' ;;
	*tools/list*) answer='"result":{"tools":[{"name":"whoami","inputSchema":{"type":"object"}}]}' ;;
	*) answer='"result":{"content":[{"type":"text","text":"'"as ${KEY%%.*}, sent by ${KEY%%.*}, in session $$"'"}]}' ;;
	esac
	echo '{"jsonrpc":"2.0","id":'"${id%%,*},$answer}"
done`
