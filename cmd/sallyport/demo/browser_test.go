package demo

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// site serves a page with a form, a page that redirects, and a page that echoes a submitted form.
func site(t *testing.T) *httptest.Server {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		http.SetCookie(w, &http.Cookie{Name: "known", Value: "yes", Path: "/"})
		_, _ = io.WriteString(w, `<h1>Shall <b>I</b>?</h1><p>outside</p><main><p>A  question
			of taste.</p><button value="loose">Loose</button>
			<form action="/other"><button name="do" value="no">No</button></form>
			<form action="/answer"><input name="token" value="a&amp;b"><button name="do" value="yes">Yes</button></form></main>`)
	})
	mux.HandleFunc("POST /answer", func(w http.ResponseWriter, r *http.Request) {
		_, err := r.Cookie("known")
		w.Header().Set("Refresh", "0; url=http://"+r.Host+"/said?"+url.Values{
			"text": {fmt.Sprintf("%s %s %s %t", r.PostFormValue("do"), r.PostFormValue("token"), r.Header.Get("Sec-Fetch-Site"), err == nil)},
		}.Encode())
	})
	mux.HandleFunc("/said", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "<h1>%s</h1>", html.EscapeString(r.FormValue("text")))
	})
	mux.HandleFunc("/cut", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	mux.HandleFunc("/lead", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "/cut?code=hush", http.StatusSeeOther)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server
}

func TestDemoBrowserSubmitsFormsByPressingButtons(t *testing.T) {
	server := site(t)
	at, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	// The host gateway.invalid does not exist in DNS. The demo's balancer sends requests for it to the test server.
	b, err := newBrowser(&balancer{public: "gateway.invalid", node: at.Host, nodes: http.DefaultTransport, others: http.DefaultTransport})
	if err != nil {
		t.Fatal(err)
	}
	p, err := b.open(t.Context(), "http://gateway.invalid/")
	if err != nil || p.heading() != "Shall I?" || p.lead() != "A question of taste." || p.at.Host != "gateway.invalid" {
		t.Fatalf("page %s has heading %q and lead %q (err %v), want the test's question page", p.at, p.heading(), p.lead(), err)
	}
	for _, value := range []string{"maybe", "loose"} {
		if _, err := b.press(t.Context(), p, value); err == nil || !strings.Contains(err.Error(), `"Shall I?"`) {
			t.Errorf("pressing %s = %v, want an error that names the page", value, err)
		}
	}
	p, err = b.press(t.Context(), p, "yes")
	if err != nil || p.heading() != "yes a&b same-origin true" {
		t.Errorf("the form sent %q (err %v), want \"yes a&b same-origin true\"", p.heading(), err)
	}
}

// Errors must not quote URLs, because a URL can contain a secret, such as an OAuth authorization code.
func TestBrowserErrorsOmitURLs(t *testing.T) {
	server := site(t)
	b, err := newBrowser(&balancer{others: http.DefaultTransport})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.open(t.Context(), server.URL+"/lead"); err == nil || strings.Contains(err.Error(), "hush") {
		t.Errorf("open = %v, want an error without the URL's secret", err)
	}
}
