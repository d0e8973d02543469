package oauthmeta

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
)

// response is a transport that gives the same response to every request.
type response struct {
	status            int
	contentType, body string
}

func (r response) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{
		StatusCode: r.status, Header: http.Header{"Content-Type": {r.contentType}}, Body: io.NopCloser(strings.NewReader(r.body)),
	}, nil
}

const issuer = "https://as.example"

func TestOAuthServerMetadataMustBeWellFormedAndNameTheExpectedIssuer(t *testing.T) {
	const valid, jsonType = `{"issuer":"` + issuer + `"}`, "application/json"
	for name, test := range map[string]struct {
		response    response
		requireType bool
		want        string // want is a part of the expected error message, or empty if the metadata must be accepted.
	}{
		"valid":                 {response{200, jsonType, valid}, true, ""},
		"static file":           {response{200, "binary/octet-stream", valid}, false, ""},
		"static file, strict":   {response{200, "binary/octet-stream", valid}, true, ErrContentType.Error()},
		"different issuer":      {response{200, jsonType, `{"issuer":"` + issuer + `/"}`}, false, `different issuer, "` + issuer + `/"`},
		"issuer in capitals":    {response{200, jsonType, `{"ISSUER":"` + issuer + `"}`}, false, "different issuer"},
		"duplicate field":       {response{200, jsonType, `{"issuer":"x",` + valid[1:]}, false, ErrMalformed.Error()},
		"too large":             {response{200, jsonType, valid + strings.Repeat(" ", MaxBytes)}, false, "more than 524288 bytes"},
		"created, but for GET":  {response{201, jsonType, valid}, false, "status 201"},
		"error with a message":  {response{400, jsonType, `{"error":"Bad Request","message":"no URI"}`}, false, `Bad Request: "no URI"`},
		"message of any type":   {response{400, jsonType, `{"message":["a"],"error":"blocked"}`}, false, "400, blocked"},
		"error page":            {response{404, "text/html", "<html>"}, false, "status 404"},
		"error with its reason": {response{403, jsonType, `{"error":"blocked","error_description":"by\nIP"}`}, false, `403, blocked: "by IP"`},
	} {
		t.Run(name, func(t *testing.T) {
			reader := Reader{Client: &http.Client{Transport: test.response}, RequireJSONType: test.requireType}
			_, err := reader.Server(t.Context(), issuer+ServerPath, issuer)
			if (err == nil) != (test.want == "") || (err != nil && !strings.Contains(err.Error(), test.want)) {
				t.Errorf("got error %v, want %q", err, test.want)
			}
		})
	}
}

// redirects is a transport that redirects the URLs in its keys, and serves metadata at all others.
type redirects map[string]string

func (to redirects) RoundTrip(r *http.Request) (*http.Response, error) {
	if location, ok := to[r.URL.String()]; ok {
		return &http.Response{StatusCode: http.StatusMovedPermanently, Header: http.Header{"Location": {location}}, Body: http.NoBody}, nil
	}
	return response{http.StatusOK, "application/json", `{"issuer":"` + issuer + `"}`}.RoundTrip(r)
}

func TestServerMetadataFollowsRedirectsOnlyWithinItsOrigin(t *testing.T) {
	const address = issuer + OpenIDPath
	for name, test := range map[string]struct {
		redirects  redirects
		isFollowed bool
	}{
		"final slash":        {redirects{address: OpenIDPath + "/"}, true},
		"two steps":          {redirects{address: "/a", issuer + "/a": "https://AS.example/b"}, true},
		"other host":         {redirects{address: "https://login.as.example/"}, false},
		"other port":         {redirects{address: "https://as.example:8443/"}, false},
		"plain http":         {redirects{address: "http://as.example/"}, false},
		"user name":          {redirects{address: "https://ann@as.example/"}, false},
		"second step leaves": {redirects{address: "/a", issuer + "/a": "//other.example/"}, false},
		"loop":               {redirects{address: address}, false},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Reader{Client: &http.Client{Transport: test.redirects}}.Server(t.Context(), address, issuer)
			if test.isFollowed && err != nil {
				t.Errorf("got error %v, want the metadata", err)
			}
			if !test.isFollowed && StatusOf(err) != http.StatusMovedPermanently {
				t.Errorf("got error %v, want the status of the redirect", err)
			}
		})
	}
}

func TestOAuthErrorsMaskSecretsThatTheServerEchoes(t *testing.T) {
	const secret = "rt/Wq81+zL0pPx7aYt=="
	body := `{"error":"` + secret + `","error_description":"bad RT/WQ81+ZL or rt%2FWq81%2BzL0p"}`
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, issuer, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = Reader{Client: &http.Client{Transport: response{401, "", body}}}.Do(req, &struct{}{}, secret)
	want := Reason{Code: "********************", Description: "bad ********** or ****************"}
	if status := new(StatusError); !errors.As(err, &status) || status.Reason != want || StatusOf(err) != 401 {
		t.Errorf("got %v, want status 401 with %v", err, want)
	}
}

func FuzzErrorsArePrintableAndShort(f *testing.F) {
	f.Add(400, `{"error":"a\u001b[31m","error_description":"b\r\nc"}`)
	f.Add(200, `{"issuer":"\u202e"}`)
	f.Fuzz(func(t *testing.T, status int, body string) {
		_, err := Reader{Client: &http.Client{Transport: response{status, "", body}}}.Server(t.Context(), issuer, issuer)
		unprintable := func(r rune) bool { return r < ' ' || r > '~' }
		if err != nil && (len(err.Error()) > 4*maxTextBytes || strings.ContainsFunc(err.Error(), unprintable)) {
			t.Errorf("got error %q, want a short line of printable ASCII", err)
		}
	})
}
