package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
)

// externalServer describes the user's own authorization server, and refresh tokens that it has issued.
type externalServer struct {
	tokenURL, issuer, ca, clientID, secretFile, tokensFile string

	caCert []byte
	secret string
	tokens []string
}

func (t *externalServer) flags(f *flag.FlagSet) {
	f.StringVar(&t.tokenURL, "token-url", "", "token endpoint of your own authorization server (default: a built-in one)")
	f.StringVar(&t.issuer, "issuer", "", "issuer of that authorization server (default: the origin of -token-url)")
	f.StringVar(&t.ca, "ca", "", "file with that authorization server's CA certificate, trusted in addition to the system's CAs")
	f.StringVar(&t.clientID, "client-id", "sallyport", "client that the refresh tokens were issued to")
	f.StringVar(&t.secretFile, "client-secret", "", "file with the client's secret (default: a public client)")
	f.StringVar(
		&t.tokensFile, "refresh-tokens", "",
		"file with refresh tokens of that authorization server, one per line; the benchmark uses them up",
	)
}

// read validates the flags and loads the files that they name.
func (t *externalServer) read() error {
	u, err := url.Parse(t.tokenURL)
	if err != nil || u.Host == "" || (u.Scheme != "https" && u.Scheme != "http") {
		return fmt.Errorf("-token-url %q is not the URL of a token endpoint, such as https://login.example/token", t.tokenURL)
	}
	t.issuer = cmp.Or(t.issuer, u.Scheme+"://"+u.Host)
	if t.tokensFile == "" {
		return errors.New("-token-url needs -refresh-tokens: this program cannot sign in at your authorization server")
	}
	text, err := os.ReadFile(t.tokensFile)
	if err != nil {
		return fmt.Errorf("read the refresh tokens: %w", err)
	}
	t.tokens = strings.Fields(string(text))
	if len(t.tokens) == 0 {
		return fmt.Errorf("%s has no refresh token", t.tokensFile)
	}
	if unique := slices.Compact(slices.Sorted(slices.Values(t.tokens))); len(unique) < len(t.tokens) {
		return fmt.Errorf(
			"%s has %d refresh tokens more than once: each must be a credential of its own", t.tokensFile, len(t.tokens)-len(unique),
		)
	}
	if t.secretFile != "" {
		secret, err := os.ReadFile(t.secretFile)
		if err != nil {
			return fmt.Errorf("read the client's secret: %w", err)
		}
		t.secret = strings.TrimSpace(string(secret))
	}
	if t.ca != "" {
		t.caCert, err = os.ReadFile(t.ca)
		if err != nil {
			return fmt.Errorf("read the certificate authority: %w", err)
		}
	}
	return nil
}

// place returns the server's URLs and CA certificate.
func (t *externalServer) place() endpointAddress {
	return endpointAddress{Issuer: t.issuer, TokenURL: t.tokenURL, CA: t.caCert}
}
