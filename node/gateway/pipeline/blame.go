package pipeline

// Blame says whose fault a failure is. It decides whether a failure with the status UpstreamError counts against the upstream's health.
type Blame int

const (
	// BlameUpstream is the default: the upstream or the connection to it has failed. It has no meaning with another status.
	BlameUpstream Blame = iota
	// BlameGateway means that the gateway has failed, or a service that it needs, such as an authorization server. The failure may pass.
	BlameGateway
	// BlameConfiguration means that the gateway fails until an operator corrects a setting or a credential.
	BlameConfiguration
)

// advice returns what a caller can do about a failure that is not the upstream's.
func (b Blame) advice() string {
	if b == BlameConfiguration {
		return "ask an operator of this gateway, because repeating the request will not help"
	}
	return "try again later; if the problem persists, ask an operator of this gateway"
}

// GatewayFailure returns the JSON-RPC error for a failure with BlameGateway.
func GatewayFailure(status Status, code int, message string) *Error {
	e := Failure(status, code, message, BlameGateway.advice())
	e.Blame = BlameGateway
	return e
}

// CredentialFailure returns the error for a request for which the gateway has no usable credential. The message names the upstream.
func CredentialFailure(req *Request, cause error, blame Blame) *Error {
	e := UpstreamFailure(req, cause, blame.advice())
	e.Blame = blame
	return e
}
