// Package vault is a client for the parts of Vault and OpenBao that a node uses: the transit and KV secrets engines.
package vault

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/loopback"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	requestTimeout = 10 * time.Second
	maxResponse    = 2 << 20
)

// Client talks to one server. It is safe for concurrent use.
type Client struct {
	address   string
	namespace string
	http      *http.Client
	auth      auth
	err       error
}

// New configures a client from VAULT_* variables. Most nodes use no Vault, so a wrong or missing configuration is no error here: Err
// and every request return it.
func New(getenv func(string) string) *Client {
	c := &Client{address: strings.TrimRight(getenv("VAULT_ADDR"), "/"), namespace: getenv("VAULT_NAMESPACE")}
	c.err = cmp.Or(checkAddress(c.address), c.auth.configure(getenv))
	if c.err == nil {
		c.http, c.err = httpClient(getenv("VAULT_CACERT"))
	}
	return c
}

// Err returns the configuration error, if there is one.
func (c *Client) Err() error { return c.err }

func checkAddress(address string) error {
	u, err := url.Parse(address)
	isHTTPURL := err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http")
	switch {
	case address == "":
		return errors.New("VAULT_ADDR is not set: set it to the URL of Vault or OpenBao")
	case !isHTTPURL || u.User != nil:
		return errors.New("VAULT_ADDR is not a URL such as https://vault.example:8200")
	case u.Scheme == "http" && !loopback.IsHost(u.Hostname()):
		return errors.New("VAULT_ADDR would send secrets unencrypted: use https, or http to a loopback address")
	}
	return nil
}

func httpClient(caFile string) (*http.Client, error) {
	// Requests are rare, and without idle connections the client needs no closing.
	network := &http.Transport{Proxy: http.ProxyFromEnvironment, OnProxyConnectResponse: transport.CheckProxyResponse, DisableKeepAlives: true}
	if caFile != "" {
		pem, err := os.ReadFile(caFile)
		if err != nil {
			return nil, fmt.Errorf("read VAULT_CACERT: %w", err)
		}
		network.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if !network.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("VAULT_CACERT: %s holds no PEM certificate", caFile)
		}
	}
	// Follow no redirects, which would take the Vault token to another host.
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &http.Client{Transport: network, Timeout: requestTimeout, CheckRedirect: stay}, nil
}

// Error is a response other than 200.
type Error struct {
	status   int
	messages []string
	// native is true if Vault itself responded, and not a proxy in front of it.
	native bool
}

// ErrNotVault means that the server at VAULT_ADDR reported success in a form that Vault does not use.
var ErrNotVault = errors.New("the response did not come from Vault: check VAULT_ADDR")

func (e *Error) Error() string {
	detail := strings.Join(strings.Fields(strings.Join(e.messages, "; ")), " ")
	if e.status/100 == 3 {
		detail = "redirects are not followed: set VAULT_ADDR to the active server or to its load balancer"
	}
	return fmt.Sprintf("Vault answered %d: %.300s", e.status, cmp.Or(detail, http.StatusText(e.status)))
}

// HTTPStatusCode returns the status of the response.
func (e *Error) HTTPStatusCode() int { return e.status }

// response is the envelope of every response.
type response struct {
	Errors   []string       `json:"errors"`
	Warnings []string       `json:"warnings"`
	LeaseID  string         `json:"lease_id"`
	Data     map[string]any `json:"data"`
	Auth     struct {
		Token   string `json:"client_token"`
		Seconds int    `json:"lease_duration"`
	} `json:"auth"`
}

func parseResponse(status int, body []byte) (r response, err error) {
	err = json.Unmarshal(body, &r)
	if err != nil && bytes.Contains(body, []byte("HTTP request to an HTTPS server")) {
		r.Errors = []string{"the server expects TLS: write https in VAULT_ADDR"}
	}
	if status != http.StatusOK {
		native := r.Errors != nil || r.Warnings != nil || r.Data != nil
		if r.Data != nil { // the metadata of a deleted secret, which no warning explains
			r.Warnings = nil
		}
		return response{}, &Error{status: status, messages: append(r.Errors, r.Warnings...), native: native}
	}
	if err != nil || (r.Data == nil && r.Auth.Token == "") { // err is left out because it may quote a secret
		return response{}, ErrNotVault
	}
	return r, nil
}

// call makes an authenticated request: a GET if body is nil, else a POST.
func (c *Client) call(ctx context.Context, path string, body map[string]any) (response, error) {
	if c.err != nil {
		return response{}, c.err
	}
	token, err := c.token(ctx)
	if err != nil {
		return response{}, err
	}
	r, err := c.send(ctx, token, path, body)
	if e, ok := errors.AsType[*Error](err); ok && e.status == http.StatusForbidden {
		c.auth.denied()
	}
	return r, err
}

func (c *Client) send(ctx context.Context, token crypto.Secret, path string, body map[string]any) (response, error) {
	if !raftfsm.ValidVaultPath(path) {
		return response{}, fmt.Errorf("%q is not a Vault path", path)
	}
	method, payload := http.MethodGet, new(bytes.Buffer)
	if body != nil {
		method = http.MethodPost
		if err := json.NewEncoder(payload).Encode(body); err != nil {
			return response{}, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, c.address+"/v1/"+path, payload)
	if err != nil {
		return response{}, err
	}
	req.Header.Set("X-Vault-Request", "true") // Vault Agent and Vault Proxy can require it
	if !token.Empty() {
		req.Header.Set("X-Vault-Token", token.ExposeString())
	}
	if c.namespace != "" {
		req.Header.Set("X-Vault-Namespace", c.namespace)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	if err != nil {
		return response{}, fmt.Errorf("read the response of Vault: %w", err)
	}
	return parseResponse(resp.StatusCode, text)
}
