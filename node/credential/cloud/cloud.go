// Package cloud obtains short-lived credentials for upstreams behind AWS IAM or Google Cloud IAM, and signs requests with Signature
// Version 4.
//
// It starts from an identity assertion or from the upstream's stored key, and never reads the environment or a metadata service. The node's
// own cloud identity can decrypt the node's key, so it must not reach a URL that an administrator has chosen.
package cloud

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxResponse = 64 << 10
	contentForm = "application/x-www-form-urlencoded"
)

// Exchange obtains one credential for an upstream.
type Exchange struct {
	Upstream  *raftfsm.Upstream
	Transport http.RoundTripper
	// Key is the upstream's stored key. If it is empty, Assert supplies an identity assertion instead.
	Key    crypto.Secret
	Assert func(ctx context.Context, u *raftfsm.Upstream, audience string) (crypto.Secret, error)
	// BeforeSend is called before each request. If it fails, nothing is sent.
	BeforeSend func() error
}

// Token returns the credential and its expiry. For AWS, the AccessToken is the input of ParseAWSKey.
func (x Exchange) Token(ctx context.Context) (tokenclient.Response, error) {
	if x.Upstream.Grant == raftfsm.GrantAWSSigV4 {
		return x.awsSession(ctx)
	}
	return x.googleIDToken(ctx)
}

// request is a POST to a token service.
type request struct {
	url    string
	header http.Header
	body   []byte
	// secret is masked in the service's error message, which readError extracts from a response.
	secret    crypto.Secret
	readError func(body []byte) (code, message string)
}

// errorCode matches the codes that may be shown to agents.
var errorCode = regexp.MustCompile(`^[A-Za-z_]{1,40}$`)

// post returns the body of a successful response. It follows no redirect. Every error is a *tokenclient.Error.
func (x Exchange) post(ctx context.Context, r request) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, r.url, bytes.NewReader(r.body))
	if err == nil {
		err = x.BeforeSend()
	}
	if err != nil {
		return nil, &tokenclient.Error{Outcome: tokenclient.NotSent, Err: err}
	}
	req.Header = r.header
	resp, err := x.Transport.RoundTrip(req)
	if err != nil {
		return nil, &tokenclient.Error{Err: fmt.Errorf("%s: %w", req.URL.Host, err)}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	if err != nil {
		return nil, &tokenclient.Error{Status: resp.StatusCode, Err: err}
	}
	if resp.StatusCode == http.StatusOK {
		return body, nil
	}
	code, message := r.readError(body)
	if !errorCode.MatchString(code) {
		return nil, &tokenclient.Error{Status: resp.StatusCode, Err: fmt.Errorf("%s responded without an error code", req.URL.Host)}
	}
	refusal := &tokenclient.Error{
		Outcome: tokenclient.Refused, Status: resp.StatusCode, Code: code, Description: oauthmeta.Sanitize(message, r.secret.ExposeString()),
	}
	if resp.StatusCode >= http.StatusInternalServerError || resp.StatusCode == http.StatusTooManyRequests ||
		slices.Contains([]string{"Throttling", "IDPCommunicationError"}, code) { // AWS sends these with status 400
		refusal.Verdict = provider.RefusedEarly
	}
	return nil, refusal
}

// unusable returns the error for a successful response without a credential. It does not quote the response, which may contain one.
func unusable(problem string) error {
	return &tokenclient.Error{Status: http.StatusOK, Err: errors.New(problem)}
}

// isToken reports whether a value is a single word that a header can carry.
func isToken(value string) bool {
	return value != "" && !strings.ContainsFunc(value, func(r rune) bool { return r <= ' ' || r > '~' })
}

// Advice returns what an administrator can check after a cloud has refused a request.
func Advice(u *raftfsm.Upstream) string {
	if len(u.ClientSecret) > 0 {
		return "check that the stored key is valid, and what it is allowed to do"
	}
	return "check that the cloud can fetch the keys of the issuer PUBLICURL" + raftfsm.AssertionPath + ", and that " + u.Cloud.Role +
		" trusts the subject " + u.AssertedSubject()
}
