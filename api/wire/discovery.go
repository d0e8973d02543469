package wire

import "github.com/sallyport-gateway/sallyport/api/manifest"

// DiscoveryRequest names an MCP server to probe before it is added as an upstream.
type DiscoveryRequest struct {
	URL      string   `json:"url" maxLength:"2048"`
	Insecure bool     `json:"insecure,omitempty" doc:"Permits plain http to hosts other than loopback."`
	Regions  []string `json:"regions,omitempty" maxItems:"256" nullable:"false" doc:"A node of these regions contacts the server."`
	// Header or ClientID, with Secret, is a credential for listing the tools. It is not stored.
	Header   string          `json:"header,omitempty" maxLength:"128" doc:"The header of an API key."`
	ClientID string          `json:"clientID,omitempty" maxLength:"2048" doc:"An OAuth client for the client credentials grant."`
	Secret   manifest.Secret `json:"secret,omitzero" doc:"The complete value of the header, or the client secret. It is not stored."`
	Scopes   []string        `json:"scopes,omitempty" maxItems:"64" nullable:"false"`
}

// Discovery is the result of probing an MCP server.
type Discovery struct {
	Status       int              `json:"status" doc:"The HTTP status of the response to tools/list without a credential."`
	Issuer       string           `json:"issuer,omitempty" doc:"The authorization server that the upstream names."`
	Problem      string           `json:"problem,omitempty" doc:"Why no authorization server was found, although a credential is required."`
	Scopes       []string         `json:"scopes,omitempty" nullable:"false"`
	Registers    bool             `json:"registers,omitempty" doc:"The authorization server lets the gateway register as a client."`
	Name         string           `json:"name,omitempty" doc:"The name that the upstream reports for itself."`
	Tools        []DiscoveredTool `json:"tools,omitempty" nullable:"false"`
	MoreTools    bool             `json:"moreTools,omitempty" doc:"The upstream has more tools than those listed."`
	ToolsProblem string           `json:"toolsProblem,omitempty" doc:"Why the tools could not be listed."`
	ToolsStatus  int              `json:"toolsStatus,omitempty" doc:"The HTTP status with which the upstream refused to list its tools."`
}

// DiscoveredTool is a tool of an MCP server that has not been added yet.
type DiscoveredTool struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
}

// The paths of the operations that help to set up an identity provider.
const (
	PathIssuerDiscovery = "/v1/discovery/issuer"
	PathSignIns         = "/v1/signins"
)

// IssuerRequest names an OpenID Connect issuer to test before it is added as an identity provider.
type IssuerRequest struct {
	Issuer string `json:"issuer" maxLength:"2048"`
	CACert string `json:"caCert,omitempty" doc:"A PEM certificate to trust besides the system's roots."`
}

// IssuerDiscovery is the result of testing an issuer. Exactly one of its fields is set.
type IssuerDiscovery struct {
	SignInURL string `json:"signInURL,omitempty" doc:"The issuer's authorization endpoint."`
	Problem   string `json:"problem,omitempty" doc:"Why users could not sign in at the issuer."`
}
