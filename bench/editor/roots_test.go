package editor

import (
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestEditorAnswersARootsRequestDuringACall(t *testing.T) {
	answered := make(chan struct{})
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		has := func(text string) bool { return strings.Contains(string(body), text) }
		switch {
		case has(`"inputResponses":{"q":` + rootsResult + `},"requestState":"s"`):
			fmt.Fprint(w, `{"result":{}}`)
		case has(mcp.LatestModern) && has(`"elicitation"`):
			fmt.Fprint(w, `{"result":{"resultType":"input_required","inputRequests":{"q":{"method":"roots/list"}},"requestState":"s"}}`)
		case has(`"id":"q","result":` + rootsResult):
			close(answered)
		case !has(mcp.LatestModern):
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, `data: {"id":"q","method":"roots/list"}`+"\n\n")
			_ = http.NewResponseController(w).Flush()
			select {
			case <-answered:
				fmt.Fprint(w, `data: {"result":{}}`+"\n\n")
			case <-r.Context().Done():
			}
		}
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	defer s.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(s.Certificate())
	signIn := &SignIn{expires: time.Now().Add(time.Hour)}
	for _, isModern := range []bool{false, true} {
		e := New(Config{Balancer: NewBalancer(trusted, s.URL), SignIn: signIn, IsModern: isModern, IsCapable: true})
		if err := e.Call(t.Context(), "read"); err != nil {
			t.Errorf("modern %t: got %v, want the result that follows the roots", isModern, err)
		}
		e.network.CloseIdleConnections()
	}
}
