package wire

import (
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// TokenState is the validity of a token: active, expired or revoked.
type TokenState string

// The states of a token.
const (
	TokenActive  TokenState = "active"
	TokenExpired TokenState = "expired"
	TokenRevoked TokenState = "revoked"
	// TokenPaused is the state of a token that its user has created, and that is refused now but can work again.
	TokenPaused TokenState = "paused"
)

// Token describes a gateway token. It never contains the token's secret text.
type Token struct {
	ID        string     `json:"id"`
	Agent     string     `json:"agent"`
	User      string     `json:"user,omitempty" doc:"The user that the agent acts for, as IDP#SUB; empty if none."`
	UserName  string     `json:"userName,omitempty" doc:"That user's name; only in lists."`
	Upstreams []string   `json:"upstreams,omitempty" nullable:"false" doc:"The token works for these only; all if empty."`
	State     TokenState `json:"state" enum:"active,paused,expired,revoked"`
	Created   time.Time  `json:"created"`
	Expires   time.Time  `json:"expires,omitzero"`
	Name      string     `json:"name,omitempty"`
	LastUsed  time.Time  `json:"lastUsed,omitzero" doc:"Accurate to an hour; omitted if the token was never used."`
	// SeenBy names a former owner of the agent who may still know the token.
	SeenBy     string `json:"seenBy,omitempty" doc:"An owner of the agent who has left since the token was issued: rotate it."`
	ReplacedBy string `json:"replacedBy,omitempty" doc:"The id of the token that replaced this one."`
	SelfIssued bool   `json:"selfIssued,omitempty" doc:"The user has created the token, through the agent's selfService."`
	IssuedBy   string `json:"issuedBy,omitempty" doc:"The administrator who issued or rotated the token, as IDP#SUB."`
	PauseCause string `json:"pauseCause,omitempty" doc:"Why a paused token is refused."`
}

// TokenRequest is the body of a request to issue a gateway token.
type TokenRequest struct {
	Agent     string            `json:"agent" maxLength:"63"`
	User      string            `json:"user,omitempty" maxLength:"320" doc:"The user to act for: IDP#SUB, or a verified email address."`
	TTL       manifest.Duration `json:"ttl,omitzero" doc:"Lifetime, such as 720h. The default is 2160h."`
	Upstreams []string          `json:"upstreams,omitempty" maxItems:"64" nullable:"false" doc:"Limit the token to these upstreams."`
	Name      string            `json:"name,omitempty" maxLength:"63" pattern:"^[A-Za-z0-9@._ -]*$" doc:"A label for the token's purpose."`
}

// IssuedToken is a new gateway token with its secret text, which is returned only once.
type IssuedToken struct {
	Token
	Text string `json:"token" doc:"The token itself. It is not stored and cannot be shown again."`
}

// AdminToken describes an admin token. It never contains the token's secret text.
type AdminToken struct {
	ID       string     `json:"id"`
	Role     Role       `json:"role" enum:"viewer,auditor,operator,security,owner,backup,team"`
	Team     string     `json:"team,omitempty" doc:"The team of a token with the role team."`
	Name     string     `json:"name,omitempty"`
	State    TokenState `json:"state" enum:"active,paused,expired,revoked"`
	Created  time.Time  `json:"created"`
	Expires  time.Time  `json:"expires,omitzero"`
	User     string     `json:"user,omitempty" doc:"The user that the token belongs to, as IDP#SUB. It is revoked when their access is."`
	SignIn   string     `json:"signIn,omitempty" doc:"The browser session that the token came from, as named in the audit log."`
	IssuedBy string     `json:"issuedBy,omitempty" doc:"The admin token that issued this one. See withIssued in the operation revoke."`
	Workload string     `json:"workload,omitempty" doc:"The workload that has traded its own token for this one, as IDP#SUB."`
}

// AdminTokenRequest is the body of a request to issue an admin token.
type AdminTokenRequest struct {
	Role Role              `json:"role" enum:"viewer,auditor,operator,security,owner,backup,team"`
	Team string            `json:"team,omitempty" maxLength:"63" doc:"The team, for the role team."`
	Name string            `json:"name,omitempty" maxLength:"63" pattern:"^[A-Za-z0-9@._ -]*$" doc:"A label for the token's purpose."`
	TTL  manifest.Duration `json:"ttl,omitzero" doc:"Lifetime, at most 8760h. The default is 24h, or 1h if requested on the local socket."`
}

// IssuedAdminToken is a new admin token with its secret text, which is returned only once.
type IssuedAdminToken struct {
	AdminToken
	Text string `json:"token" doc:"The token itself. It is not stored and cannot be shown again."`
}

// RotationRequest is the body of a request to replace a gateway token.
type RotationRequest struct {
	Overlap *manifest.Duration `json:"overlap,omitempty" doc:"How long the old token stays valid, such as 1h. The default is 24h."`
}

// RotatedToken is the replacement token with its secret text, which is returned only once, and the old token's description.
type RotatedToken struct {
	IssuedToken
	Old Token `json:"old"`
}

// HashPrefix marks a token reference that is the hex SHA-256 of the token.
const HashPrefix = "sha256:"
