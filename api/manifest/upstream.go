package manifest

import (
	"errors"
	"time"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// HostEntryLabel holds a digest of the program behind an imported upstream, for colleagues who import without the host's file.
const HostEntryLabel = "host-entry"

// Upstream is an MCP server or a REST API behind the gateway.
type Upstream struct {
	Envelope
	Spec UpstreamSpec `json:"spec"`
	// Status is set by the gateway and ignored in writes.
	Status UpstreamStatus `json:"status,omitzero" readOnly:"true"`
}

const (
	compressionOff   = "off"
	probeNever       = "never"
	sessionStateNone = "none"
)

// UpstreamStatus is what the gateway has observed about an upstream.
type UpstreamStatus struct {
	// LastError is the latest error in connecting an account or exchanging a user's token.
	LastError LastError `json:"lastError,omitzero"`
	// ClientCertExpires is when clientCert expires.
	ClientCertExpires time.Time `json:"clientCertExpires,omitzero"`
	// Today is the use of `limits.perDay`.
	Today DailyUse `json:"today,omitzero"`
	// ToolsToday is the use of each `perDay` in `toolLimits`.
	ToolsToday map[string]DailyUse `json:"toolsToday,omitempty" maxProperties:"256"`
	// Pin is the state of `spec.pin`.
	Pin PinStatus `json:"pin,omitzero"`
	// SharedAccount is the state of `spec.credential.shared`.
	SharedAccount SharedAccountStatus `json:"sharedAccount,omitzero"`
}

// SharedAccountStatus describes the OAuth account that all callers of an upstream share.
type SharedAccountStatus struct {
	// ConnectURL is the page on which an administrator connects or replaces the account.
	ConnectURL string `json:"connectURL,omitempty"`
	// Problem says why the account must be connected. It is omitted while the account needs no attention.
	Problem string `json:"problem,omitempty"`
	// Account is the account's subject at the authorization server, if that server has sent an ID token.
	Account string `json:"account,omitempty"`
	// ConnectedBy is the id of the administrator who connected the account.
	ConnectedBy string `json:"connectedBy,omitempty"`
}

// The states of a pin.
const (
	PinOpen   = "open"
	PinClosed = "closed"
)

// PinStatus says whether a pin holds new tools.
type PinStatus struct {
	// State is `open` while new tools count as approved, and `closed` once they await approval.
	State string `json:"state,omitempty" enum:"open,closed"`
	// Closes is when an open pin closes by itself.
	Closes time.Time `json:"closes,omitzero"`
	// Reason says why the pin is still open.
	Reason string `json:"reason,omitempty"`
}

// UpstreamSpec holds the upstream's URL, its limits and the way that the gateway authenticates to it.
type UpstreamSpec struct {
	// URL is the MCP endpoint, or the base of a REST API's paths: https, or http to loopback. Values in its query are secrets, shown as
	// `[hidden]`. A key that is recognized in its path is refused: use credential.path.
	URL string `json:"url" maxLength:"2048"`
	// OpenAPI makes the server a REST API, whose operations become its tools. Teams cannot set it.
	OpenAPI *OpenAPISpec `json:"openapi,omitzero"`
	// Insecure permits plain http to hosts other than loopback.
	Insecure bool `json:"insecure,omitempty"`
	// Listing shows the server on the page /servers for every signed-in user. By default, only users with access see it.
	Listing *Listing `json:"listing,omitzero"`
	// UserData declares that the server holds personal data. Shared credentials are then refused.
	UserData bool `json:"userData,omitempty"`
	// AllowService permits a shared credential despite `userData`.
	AllowService bool `json:"allowService,omitempty"`
	// ActAsUser refuses agents that do not act for a user.
	ActAsUser bool `json:"actAsUser,omitempty"`
	// Limits caps the calls to the server.
	Limits Limits `json:"limits,omitzero"`
	// ToolLimits caps the calls to individual tools, by name or pattern. Each tool is counted separately.
	ToolLimits map[string]Limits `json:"toolLimits,omitempty" maxProperties:"256"`
	// Pin refuses changed tools until you accept them with `sallyport tool approve`. New tools need no review until you first run that
	// command, or about an hour passes. Servers that receive per-user credentials, `passHeaders` or signed identity tokens have no such
	// time limit.
	Pin bool `json:"pin,omitempty"`
	// Record keeps the arguments and results of all tool calls, or only failed ones, in the audit log. Setting it needs the admin role
	// `security`.
	Record raftfsm.RecordMode `json:"record,omitempty" enum:"failures,calls"`
	// RecordUntil is when `record` expires, such as 2027-02-01T15:00:00Z. By default, recording never stops.
	RecordUntil string `json:"recordUntil,omitempty" maxLength:"64"`
	// PlainHeaders are non-secret headers to send to the server, such as X-MCP-Tools. They are stored in clear and not masked in responses.
	// A value that is recognized as a key is refused.
	PlainHeaders map[string]string `json:"plainHeaders,omitempty" maxProperties:"16"`
	// PassHeaders are the caller's headers to forward, such as X-Tenant. The caller chooses their values.
	PassHeaders []string `json:"passHeaders,omitempty" maxItems:"16" nullable:"false"`
	// Compression is whether results are compressed between the server, the nodes and clients: `auto` by default.
	Compression string `json:"compression,omitempty" enum:"auto,off"`
	// Probe is when to check the server's health. `idle` (the default) sends an unauthenticated request after 15 idle minutes. `never`
	// checks only while calls keep failing. Setting `clientCert` implies `never`.
	Probe string `json:"probe,omitempty" enum:"idle,never"`
	// SessionState is whether clients rely on what the server keeps in its sessions. With `kept` (the default), a session follows its
	// client to any node, and its loss fails the next call. With `none`, each node opens its own sessions and replaces them silently.
	SessionState string `json:"sessionState,omitempty" enum:"kept,none"`
	// Timeout is how long to wait for a response to begin: 2m by default, at most 24h. Time that the client takes to answer the
	// server's questions does not count.
	Timeout Duration `json:"timeout,omitzero"`
	// CACert is a PEM certificate to trust besides the system's roots.
	CACert Text `json:"caCert,omitzero"`
	// ClientCert is the gateway's PEM certificate for mutual TLS, with its intermediates. It is presented only to the origin of `url`.
	ClientCert Text `json:"clientCert,omitzero"`
	// ClientKey is the PEM key of `clientCert`.
	ClientKey Secret `json:"clientKey,omitzero"`
	// Regions are the regions that may contact the server and decrypt its credentials: all by default. Nodes elsewhere forward calls to
	// these regions.
	Regions []string `json:"regions,omitempty" maxItems:"256" nullable:"false"`
	// OnStale is a node's behaviour while it cannot reach the cluster's leader. `refuse` rejects calls, and `{serve: 10m}` keeps serving
	// for ten minutes. Only `owner` admins may increase `serve`. The default is the Cluster's `onStale`, or `refuse` if `userData` is set.
	OnStale OnStale `json:"onStale,omitzero"`
	// Credential is how the gateway authenticates to the server.
	Credential CredentialSpec `json:"credential,omitzero"`
}

// CredentialSpec configures how the gateway obtains the credential for an upstream.
type CredentialSpec struct {
	// Grant is how the gateway obtains the credential. The default is `none`.
	Grant raftfsm.Grant `json:"grant,omitempty"`
	// Assertion sends a signed JWT that identifies the caller, in addition to the credential. The header is `Sallyport-Assertion`. Enable
	// it with `assertion: {}`. Setting this field or `grant: assertion` needs the admin role `security`.
	Assertion *AssertionSpec `json:"assertion,omitzero"`
	// AWS configures `grant: aws_sigv4`. Only `owner` admins may set it. To use an access key, put its id in `credential.clientID` and its
	// secret in `credential.clientSecret`.
	AWS AWSSpec `json:"aws,omitzero"`
	// Google configures `grant: google_id_token`. Only `owner` admins may set it. To use a service account key, put its `private_key` in
	// `credential.privateKey`.
	Google GoogleSpec `json:"google,omitzero"`
	// Issuer is the authorization server. Without `issuer` or `tokenURL`, the issuer is discovered from the MCP server (RFC 9728).
	Issuer string `json:"issuer,omitempty" maxLength:"2048"`
	// TokenURL is the token endpoint, as an alternative to `issuer`. For AWS and Google, it overrides the Security Token Service's URL.
	TokenURL string `json:"tokenURL,omitempty" maxLength:"2048"`
	// AuthorizeURL is the authorization endpoint, if the authorization server publishes no metadata. It needs `tokenURL` and `clientID`.
	AuthorizeURL string `json:"authorizeURL,omitempty" maxLength:"2048"`
	// RevocationURL is the revocation endpoint (RFC 7009). It needs `authorizeURL`.
	RevocationURL string `json:"revocationURL,omitempty" maxLength:"2048"`
	// ClientID is the id of a client that you registered. With authorization_code, omit it to have the gateway register itself.
	ClientID string `json:"clientID,omitempty" maxLength:"1024"`
	// ClientSecret is the client's secret. Omit it for a public client.
	ClientSecret Secret `json:"clientSecret,omitzero"`
	// ClientAuth is how the client authenticates. The default depends on `privateKey`, `clientSecret` and the issuer's metadata.
	ClientAuth raftfsm.ClientAuth `json:"clientAuth,omitempty" enum:"none,client_secret_basic,client_secret_post,private_key_jwt"`
	// PrivateKey is the key for private_key_jwt, in PEM: PKCS #8, PKCS #1 or SEC 1.
	PrivateKey Secret `json:"privateKey,omitzero"`
	// Certificate is the PEM certificate of `privateKey`, for authorization servers that identify keys by certificate.
	Certificate Text `json:"certificate,omitzero"`
	// KeyID is the key id in client assertions.
	KeyID string `json:"keyID,omitempty" maxLength:"256"`
	// Algorithm is the signature algorithm of client assertions. The default depends on the key.
	Algorithm string `json:"algorithm,omitempty" enum:"RS256,RS384,RS512,PS256,PS384,PS512,ES256,ES384,ES512,EdDSA"`
	// AssertionAudience is the audience of client assertions: the issuer (the default, except at Okta and Entra ID), or the endpoint that
	// receives them.
	AssertionAudience string `json:"assertionAudience,omitempty" enum:"endpoint,issuer"`
	// Scopes are the scopes to request.
	Scopes []string `json:"scopes,omitempty" maxItems:"64" nullable:"false"`
	// Resource is the resource to request (RFC 8707): the server's URL by default.
	Resource string `json:"resource,omitempty" maxLength:"2048"`
	// OmitResource omits the resource parameter, for authorization servers that reject it.
	OmitResource bool `json:"omitResource,omitempty"`
	// Reuse is how the authorization server treats a reused refresh token: `strict`, `{grace: 30s}`, `overlapping` or `non-rotating`. The
	// default is `strict`, except for some well-known providers.
	Reuse Reuse `json:"reuse,omitempty"`
	// KeepAlive lets idle personal accounts rest, and is the longest time for which any account goes without a refresh: 5m to 720h. Choose at
	// most half of the time after which the authorization server ends an unused grant. By default, accounts rest only where that is known.
	KeepAlive Duration `json:"keepAlive,omitzero"`
	// Registration is how the gateway obtains a client id if clientID is not set: by a Client ID Metadata Document, or by dynamic
	// registration. By default, the gateway chooses, and prefers the document.
	Registration string `json:"registration,omitempty" enum:"document,dynamic"`
	// AllowSilentPKCE accepts an authorization server that supports PKCE without announcing it.
	AllowSilentPKCE bool `json:"allowSilentPKCE,omitempty"`
	// AuthorizeParams are extra parameters of the authorization request. Parameters that the gateway controls, such as `scope` and `state`,
	// are refused.
	AuthorizeParams map[string]string `json:"authorizeParams,omitempty" maxProperties:"16"`
	// Audience is the `audience` parameter of token requests. For `id_jag`, give the issuer of the MCP server's authorization server.
	Audience string `json:"audience,omitempty" maxLength:"2048"`
	// PresentedToken makes token exchange use the access token that the caller sent, instead of the one stored at sign-in. The
	// authorization server then receives tokens that are valid at the gateway. Only `owner` admins may set `presentedToken`.
	PresentedToken bool `json:"presentedToken,omitzero"`
	// SubjectToken is the user's token to exchange: the access token by default.
	SubjectToken string `json:"subjectToken,omitempty" enum:"access_token,id_token"`
	// SubjectTokenType is the type to declare for `subjectToken`: a URI, `access_token`, `id_token` or `jwt`.
	SubjectTokenType string `json:"subjectTokenType,omitempty" maxLength:"256"`
	// TokenParams are extra parameters of a token exchange. To omit `requested_token_type`, set it to `""`.
	TokenParams map[string]string `json:"tokenParams,omitempty" maxProperties:"16"`
	// TokenHeader is the header for access tokens, instead of `Authorization: Bearer`.
	TokenHeader TokenHeader `json:"tokenHeader,omitzero"`
	// Actor names the gateway's client as the actor in a token exchange (RFC 8693, section 4.1).
	Actor bool `json:"actor,omitempty"`
	// Shared makes all permitted callers use one OAuth account, which an administrator connects at `/connect/NAME`.
	Shared bool `json:"shared,omitzero"`
	// EachUser makes each user enter their own API key when connecting an account. It needs `grant: static`.
	EachUser bool `json:"eachUser,omitempty"`
	// Header is an alternative to `headers` for a single secret header, with `grant: static`. If you switch between `header` and `headers`,
	// supply the secret value again. With `eachUser`, switching between these fields disables users' API keys. The keys are destroyed
	// unless you switch back within 7 days.
	Header StaticHeader `json:"header,omitzero"`
	// Headers are secret headers, such as API keys. `grant: none` cannot have `headers`. With `eachUser`, omit a header's `value` to have
	// each user enter their own.
	Headers []StaticHeader `json:"headers,omitempty" maxItems:"16" nullable:"false"`
	// Query are URL parameters that hold secrets, for `grant: static`.
	Query []StaticHeader `json:"query,omitempty" maxItems:"16" nullable:"false"`
	// Path are keys that the server takes in its URL's path, for `grant: static`. Write `{NAME}` in `url` where each belongs.
	Path []StaticHeader `json:"path,omitempty" maxItems:"4" nullable:"false"`
}

// TokenHeader is the header that carries access tokens.
type TokenHeader struct {
	// Name is the name of the header.
	Name string `json:"name"`
	// Scheme is the word before the token, such as Bearer. By default the token is sent alone.
	Scheme string `json:"scheme,omitempty" maxLength:"64"`
}

// StaticHeader is a header, a query parameter or a key in the path that the gateway adds to each request.
type StaticHeader struct {
	// Name is the name of the header, parameter or placeholder.
	Name string `json:"name"`
	// Value is the complete value to send, including a scheme such as Bearer.
	Value Secret `json:"value,omitzero"`
}

func (u *Upstream) secrets() map[string]value {
	secrets := map[string]value{
		"/spec/caCert": &u.Spec.CACert, "/spec/clientCert": &u.Spec.ClientCert, "/spec/credential/certificate": &u.Spec.Credential.Certificate,
	}
	for _, f := range u.SecretFields() {
		secrets[f.Pointer] = f.Secret
	}
	return secrets
}

// Duration is a time span written like 30s or 10m.
type Duration time.Duration

// MarshalText formats the duration like 10m0s.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText parses a duration such as 10m or 90d.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := timetext.Duration(string(text))
	*d = Duration(parsed)
	return err
}

// OnStale says what a node does with calls to an upstream while it is cut off from the leader: "refuse" them, or keep serving them for a
// time, written {serve: DURATION}. The zero value means that nothing is set.
type OnStale struct{ Serve Duration }

// refuseStale is the Serve of an explicit "refuse".
const refuseStale = Duration(raftfsm.StaleRefuse * time.Millisecond)

func (o OnStale) validate(p *Problems) {
	if o.Serve > maxServe {
		p.add("/spec/onStale", "serve is longer than 24h")
	}
}

// millis returns the stored form. It rounds up, because 0 would mean that nothing is set.
func (o OnStale) millis() int64 {
	return (time.Duration(o.Serve) + time.Millisecond - 1).Milliseconds()
}

// MarshalJSON writes "refuse" or {"serve": DURATION}.
func (o OnStale) MarshalJSON() ([]byte, error) {
	if o.Serve == 0 || o.Serve == refuseStale {
		return []byte(`"refuse"`), nil
	}
	return jsonv2.Marshal(map[string]Duration{"serve": o.Serve})
}

// UnmarshalJSON accepts "refuse", null or {"serve": DURATION}.
func (o *OnStale) UnmarshalJSON(data []byte) error {
	switch string(data) {
	case "null":
		*o = OnStale{}
		return nil
	case `"refuse"`:
		*o = OnStale{Serve: refuseStale}
		return nil
	}
	var form struct {
		Serve Duration `json:"serve"`
	}
	if err := jsonv2.Unmarshal(data, &form, jsonv2.RejectUnknownMembers(true)); err != nil || form.Serve <= 0 {
		return errors.New("must be refuse or {serve: DURATION}, such as {serve: 10m}")
	}
	o.Serve = form.Serve
	return nil
}
