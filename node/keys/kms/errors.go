package kms

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"golang.org/x/oauth2"

	"github.com/sallyport-gateway/sallyport/node/keys/vault"
	"github.com/sallyport-gateway/sallyport/transport"
)

var (
	// ErrUnavailable marks a temporary failure of the service, which is worth retrying.
	ErrUnavailable = errors.New("the service is unavailable")
	// ErrMisconfigured marks a failure that is a mistake in the configuration, unless it passes within seconds: a host name, a token file or
	// a metadata service may appear a moment after the node has started.
	ErrMisconfigured = errors.New("the configuration seems to be wrong")
)

// permanentError marks a local failure, such as missing configuration, that retrying cannot fix.
type permanentError struct{ error }

// errNoCredentials means that none of a cloud's sources of credentials is set up.
var errNoCredentials = errors.New("no credentials were found")

func (k *Key) failure(operation string, err error) error {
	if err == nil {
		return nil
	}
	const remedy = "check the URL, the credentials and their permissions"
	line := strings.Join(strings.Fields(err.Error()), " ") // join the message into one line, because some libraries write several
	switch {
	case isPermanent(err):
		return fmt.Errorf("%s with %s: %s; %s", operation, k.url, line, remedy)
	case isMisconfigured(err):
		return fmt.Errorf("%s with %s: %w: %s; %s", operation, k.url, ErrMisconfigured, line, remedy)
	}
	return fmt.Errorf("%s with %s: %w: %s", operation, k.url, ErrUnavailable, line)
}

// isPermanent reports whether an error is a definite refusal, or shows that the address belongs to another kind of server.
func isPermanent(err error) bool {
	if errors.As(err, new(permanentError)) || errors.As(err, new(*tls.CertificateVerificationError)) ||
		errors.As(err, new(tls.RecordHeaderError)) || errors.Is(err, http.ErrSchemeMismatch) || errors.Is(err, vault.ErrNotVault) {
		return true
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" && strings.Contains(e.Err.Error(), "certificate") {
		return true // a TLS alert: the server wants a client certificate
	}
	if retry.IsErrorThrottles(retry.DefaultThrottles).IsErrorThrottle(err).Bool() { // AWS throttles with status 400
		return false
	}
	switch status := statusOf(err); status {
	case http.StatusRequestTimeout, http.StatusPreconditionFailed, http.StatusTooManyRequests: // Vault sends 412 while a replica lags behind
		return false
	default:
		return status >= 300 && status < 500
	}
}

func isMisconfigured(err error) bool {
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return true
	}
	return errors.Is(err, errNoCredentials) || errors.Is(err, vault.ErrTokenFile) || errors.As(err, new(*fs.PathError)) ||
		statusOf(err) == http.StatusOK // a response that the SDK cannot decode
}

// statusOf returns the HTTP status from the service, its token endpoint or the outbound proxy, or 0 if none responded.
func statusOf(err error) int {
	if e, ok := errors.AsType[*transport.ProxyError](err); ok {
		return e.Status
	}
	var response interface{ HTTPStatusCode() int }
	if errors.As(err, &response) {
		return response.HTTPStatusCode()
	}
	if e, ok := errors.AsType[*oauth2.RetrieveError](err); ok && e.Response != nil {
		return e.Response.StatusCode
	}
	if e, ok := errors.AsType[*azidentity.AuthenticationFailedError](err); ok && e.RawResponse != nil {
		return e.RawResponse.StatusCode
	}
	return 0
}
