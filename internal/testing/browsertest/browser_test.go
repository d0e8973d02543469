package browsertest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
)

const consentPage = `<input name="outside"><form method="get" action="/search"><button value="search"></button></form>
<form method="post" action="decide"><input type="hidden" name="token" value="a&amp;b"><input type="hidden" name="scope" value="read">
<input name="reason" value="none"><button name="do" value="approve">Allow</button></form>`

// startSite starts a web site whose /login sets a cookie and redirects to a consent form. The site answers that form by echoing the
// submitted values and headers, so that tests can check them.
func startSite(t *testing.T) (b *Browser, loginURL string) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /login", func(w http.ResponseWriter, r *http.Request) {
		http.SetCookie(w, &http.Cookie{Name: "session", Value: r.Header.Get("User")})
		http.Redirect(w, r, "/consent/", http.StatusSeeOther)
	})
	mux.HandleFunc("GET /consent/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, consentPage) })
	mux.HandleFunc("POST /consent/decide", func(w http.ResponseWriter, r *http.Request) {
		if err := r.ParseForm(); err != nil {
			t.Error(err)
		}
		fmt.Fprintln(w, r.PostForm.Encode(), r.Header["Cookie"], r.Header["User"], r.Header["Origin"], r.Header["Sec-Fetch-Site"])
	})
	site := httptest.NewServer(mux)
	t.Cleanup(site.Close)
	return New(site.Client().Transport), site.URL + "/login"
}

func TestSubmitSendsHiddenFieldsCookiesAndHeaders(t *testing.T) {
	b, loginURL := startSite(t)
	b.Header = http.Header{"User": {"alice"}}
	b.Origin = "null"
	page, err := b.Open(t.Context(), loginURL)
	if err != nil {
		t.Fatal(err)
	}
	form, err := FormWithButton(page.Source, "approve")
	if err != nil {
		t.Fatal(err)
	}
	page, err = b.Submit(t.Context(), page.Request.URL, form, url.Values{"scope": {"write"}})
	if err != nil {
		t.Fatal(err)
	}
	if want := "scope=write&token=a%26b [session=alice] [alice] [null] [same-origin]\n"; page.Source != want {
		t.Errorf("the site received %q, want %q", page.Source, want)
	}
}

func TestBrowserCanReturnARedirectInsteadOfFollowingIt(t *testing.T) {
	b, loginURL := startSite(t)
	b.StopAtRedirects()
	page, err := b.Open(t.Context(), loginURL)
	if err != nil {
		t.Fatal(err)
	}
	if got := page.Next(); got != "/consent/" {
		t.Errorf("Next returned %q, want /consent/", got)
	}
}

func TestRefreshHeaderIsAnImmediateRedirectOnlyIfItsDelayIsZero(t *testing.T) {
	for header, want := range map[string][2]string{"0; url=/a": {"/a", "/a"}, "5; url=/a": {"/a", ""}, "5": {}, "": {}} {
		page := Page{Response: &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Refresh": {header}}}}
		if got := [2]string{page.Next(), page.ImmediateRefresh()}; got != want {
			t.Errorf("for Refresh %q, Next and ImmediateRefresh returned %q, want %q", header, got, want)
		}
	}
}

func TestFindingAFormByItsButtonFailsUnlessTheButtonSubmitsAPOSTForm(t *testing.T) {
	for _, button := range []string{"search", "read", "deny"} {
		if form, err := FormWithButton(consentPage, button); err == nil {
			t.Errorf("the button %q was found in %+v, want an error", button, form)
		}
	}
}
