package server

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// canaries holds the secrets for which a leak test searches, keyed by a description for failure messages.
type canaries map[string]string

// find searches data for each of the secrets, in plain text and in URL, Base64 and hex encoding. It names the first secret
// that it finds, and the encoding.
func (c canaries) find(data []byte) (what, how string, found bool) {
	lower := bytes.ToLower(data)
	for name, secret := range c {
		forms := map[string]string{"clear": secret, "URL-escaped": url.QueryEscape(secret), "path-escaped": url.PathEscape(secret)}
		for shift := range 3 {
			// How a secret looks inside a longer Base64 text depends on its offset modulo 3, so search for all three forms. Their first and last
			// characters depend on the neighbouring bytes, and are cut off.
			encoded := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("x", shift) + secret))
			middle := encoded[4 : len(encoded)-4]
			forms[fmt.Sprintf("base64 at %d", shift)] = middle
			forms[fmt.Sprintf("base64url at %d", shift)] = strings.NewReplacer("+", "-", "/", "_").Replace(middle)
		}
		for how, form := range forms {
			if bytes.Contains(data, []byte(form)) {
				return name, how, true
			}
		}
		if bytes.Contains(lower, []byte(hex.EncodeToString([]byte(secret)))) {
			return name, "hex", true
		}
	}
	return "", "", false
}

// transcript is a transport that records every response, so that a test can search them for leaked secrets.
type transcript struct {
	http.RoundTripper
	all syncBuffer
}

func (t *transcript) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	for name, values := range resp.Header {
		fmt.Fprintf(&t.all, "%s: %q\n", name, values)
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.TeeReader(resp.Body, &t.all), resp.Body}
	return resp, nil
}

// leakyUpstream starts an upstream that echoes the credential it receives, in headers and errors. The tool's name selects how.
func leakyUpstream(t *testing.T) *scriptedUpstream {
	return newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		secret := s.Header.Get("Authorization") + s.Header.Get("X-Api-Key") + s.Header.Get("X-App") + s.URL.RawQuery
		w.Header().Set("Set-Cookie", "k="+url.QueryEscape(secret))
		w.Header().Set("WWW-Authenticate", `Bearer error_description="`+secret+`"`)
		w.Header().Set("X-Upstream", secret)
		var p struct{ Name string }
		assertThat(t, "the call's params to be valid JSON", json.Unmarshal(s.Params, &p) == nil, s.Body)
		switch p.Name {
		case "fails":
			http.Error(w, "cannot take "+secret, http.StatusInternalServerError)
		case "html":
			w.Header().Set("Content-Type", "text/html")
			fmt.Fprintf(w, "<p>%s", secret)
		case "redirect":
			http.Redirect(w, s.Request, "/?key="+url.QueryEscape(secret), http.StatusTemporaryRedirect)
		case "unauthorized":
			http.Error(w, secret, http.StatusUnauthorized)
		case "forbidden":
			http.Error(w, secret, http.StatusForbidden)
		case "badjson":
			writeJSON(w, http.StatusOK, `{"jsonrpc":"2.0","id":"`+secret+`"}`)
		case "badevent":
			startEventStream(w)(secret)
		case "cut":
			w.Header().Set("Content-Length", "1000")
			writeJSON(w, http.StatusOK, `{"jsonrpc":"2.0","id":"`+secret)
		default:
			reply(w, s, done)
		}
	})
}

func readFiles(t *testing.T, dir string, into map[string][]byte) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		// Drop trailing zeros: the data directory has 20 MiB of reserved space, and searching it for each secret would take seconds.
		into[path] = bytes.TrimRight(content, "\x00")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func names(m map[string][]byte) (out []string) {
	for name := range m {
		out = append(out, name)
	}
	return out
}
