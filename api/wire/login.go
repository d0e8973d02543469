package wire

import "time"

// LoginPage is the page on which a user confirms an administrator sign-in.
type LoginPage struct {
	URL      string `json:"url" doc:"Redirects if given the query parameters challenge, state and redirect; otherwise asks for userCode."`
	UserCode string `json:"userCode"`
}

// LoginRequest redeems a confirmed sign-in for an admin token.
type LoginRequest struct {
	Verifier string `json:"verifier" minLength:"43" maxLength:"128" doc:"The PKCE verifier of the challenge (RFC 7636, S256)."`
	Code     string `json:"code,omitempty" maxLength:"128" doc:"The code from the redirect. Omit it if the user typed the user code."`
	Name     string `json:"name,omitempty" maxLength:"63" pattern:"^[A-Za-z0-9@._ -]*$" doc:"A label for the token's purpose."`
	Team     string `json:"team,omitempty" maxLength:"63" doc:"Sign in for this team. A user without an admin role gets their first team."`
}

// PathLogin is the path at which users and workloads sign in to get admin tokens.
const PathLogin = "/v1/login"

// Self describes the caller and their permissions.
type Self struct {
	Token   string          `json:"token,omitempty" doc:"The id of the admin token."`
	Role    Role            `json:"role" enum:"viewer,auditor,operator,security,owner,team" doc:"The role that is in effect now."`
	Team    string          `json:"team,omitempty" doc:"The team of a token with the role team."`
	Teams   []string        `json:"teams,omitempty" nullable:"false" doc:"The teams for which the user can sign in."`
	User    string          `json:"user,omitempty" doc:"The user that the token belongs to, as IDP#SUB."`
	Name    string          `json:"name,omitempty" doc:"The user's name, or else the token's."`
	Expires time.Time       `json:"expires,omitzero"`
	Needs   map[string]Role `json:"needs" doc:"The operations that the role may not use, by id, each with the lowest role that may."`

	SignedIn bool `json:"signedIn,omitempty" doc:"The token is from the user's own sign-in, and was not issued with another token."`

	Workload string            `json:"workload,omitempty" doc:"The workload that has traded its own token for this one, as IDP#SUB."`
	Claims   map[string]string `json:"claims,omitempty" doc:"The claims of the workload's token."`
}

// The paths of an administrator's sign-in, relative to the cluster's public URL.
const (
	PathConfirm         = "/login/admin"             // the confirmation page
	PathConsoleCallback = "/console/signin/callback" // where the console receives the authorization code
)

// AdminAudiencePath follows the cluster's public URL in the audience of a workload's token for the admin API.
const AdminAudiencePath = "/v1"

// ConsoleCookie is the name of the console's session cookie. Signing out of the gateway also ends that session.
const ConsoleCookie = "__Host-sallyport-console"

// ConsoleTokenName is the name of the admin token that the console gets from a sign-in.
const ConsoleTokenName = "console"
