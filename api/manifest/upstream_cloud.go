package manifest

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AWSSpec configures the grant aws_sigv4. For a stored key, set clientID to the access key id and clientSecret to the secret access key.
type AWSSpec struct {
	// Region is the server's region, such as eu-west-1.
	Region string `json:"region"`
	// Service is the AWS service name for signing, such as bedrock-agentcore, lambda or execute-api.
	Service string `json:"service"`
	// Role is the ARN of the role to assume. It is required unless you use an access key.
	Role string `json:"role,omitempty" maxLength:"2048"`
}

// GoogleSpec configures the grant google_id_token. For a stored key, set privateKey to the service account's key.
type GoogleSpec struct {
	// ServiceAccount is the email address of the service account that the ID token names.
	ServiceAccount string `json:"serviceAccount" maxLength:"256"`
	// Provider is the workload identity provider, as projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/NAME. Omit it if
	// you set `privateKey`.
	Provider string `json:"provider,omitempty" maxLength:"256"`
	// IAMURL replaces https://iamcredentials.googleapis.com, for a private endpoint.
	IAMURL string `json:"iamURL,omitempty" maxLength:"2048"`
}

var (
	awsName        = regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`)
	awsRole        = regexp.MustCompile(`^arn:aws[a-z-]*:iam::[0-9]{12}:role/[!-~]+$`)
	awsKeyID       = regexp.MustCompile(`^\w{16,128}$`)
	googleAccount  = regexp.MustCompile(`^[\w.-]+@[\w.-]+$`)
	googleProvider = regexp.MustCompile(`^projects/[0-9]+/locations/[a-z0-9-]+/workloadIdentityPools/[a-z0-9-]+/providers/[a-z0-9-]+$`)
)

func checkPattern(at, text string, pattern *regexp.Regexp, what string, p *Problems) {
	if !pattern.MatchString(text) {
		p.add(at, "must be %s", what)
	}
}

func (c *CredentialSpec) validateAWS(s *UpstreamSpec, p *Problems) {
	const at = "/spec/credential/"
	checkPattern(at+"aws/region", c.AWS.Region, awsName, "a region, such as eu-west-1", p)
	checkPattern(at+"aws/service", c.AWS.Service, awsName, "a signing name, such as bedrock-agentcore, lambda or execute-api", p)
	hasKey := c.ClientID != "" || c.ClientSecret.Given()
	if c.AWS.Role != "" || !hasKey {
		checkPattern(at+"aws/role", c.AWS.Role, awsRole, "the ARN of a role, such as arn:aws:iam::123456789012:role/mcp", p)
	}
	if hasKey {
		checkPattern(at+"clientID", c.ClientID, awsKeyID, "the id of the access key", p)
		c.validateClientAuth(p)
	}
	c.validateServer(s.Insecure, p)
	// The signer omits a default port from the host, which the request would still carry.
	if u, err := url.Parse(s.URL); err == nil && (u.Scheme+u.Port() == "https443" || u.Scheme+u.Port() == "http80") {
		p.add("/spec/url", "has a default port, which AWS signatures omit: remove it")
	}
	for i, h := range c.Headers {
		if isAWSSignatureHeader(h.Name) {
			p.add(fmt.Sprintf("%sheaders/%d/name", at, i), "%s is part of the signature", h.Name)
		}
	}
}

func isAWSSignatureHeader(name string) bool {
	name = strings.ToLower(name)
	return name == "x-amz-date" || name == "x-amz-security-token" || name == "x-amz-content-sha256"
}

func (c *CredentialSpec) validateGoogle(s *UpstreamSpec, p *Problems) {
	const at = "/spec/credential/"
	checkPattern(at+"google/serviceAccount", c.Google.ServiceAccount, googleAccount, "the email address of a service account", p)
	switch key := c.PrivateKey.Value(); {
	case !c.PrivateKey.Given():
		checkPattern(at+"google/provider", c.Google.Provider, googleProvider,
			"projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/NAME, unless privateKey is given", p)
		if c.KeyID != "" {
			p.add(at+"keyID", "has no effect without privateKey")
		}
	case c.Google.Provider != "" || c.Google.IAMURL != "":
		p.add(at+"privateKey", "cannot be combined with google.provider or google.iamURL: give only one of them")
	case !key.Empty():
		if err := checkPrivateKey(key, "RS256"); err != nil {
			p.add(at+"privateKey", "%s; it must be the private_key of the service account's key file", err)
		}
	}
	if c.Google.IAMURL != "" {
		checkURL(at+"google/iamURL", c.Google.IAMURL, s.Insecure, p)
	}
	c.validateServer(s.Insecure, p)
	checkPrintable(at+"audience", c.Audience, p)
	checkPrintable(at+"keyID", c.KeyID, p)
}

func (c *CredentialSpec) recordCloud() raftfsm.Cloud {
	if c.Grant == raftfsm.GrantAWSSigV4 {
		return raftfsm.Cloud{Role: c.AWS.Role, Region: c.AWS.Region, Service: c.AWS.Service}
	}
	return raftfsm.Cloud{Role: c.Google.ServiceAccount, Provider: c.Google.Provider, IAMURL: c.Google.IAMURL}
}

// showCloud is the inverse of recordCloud.
func (c *CredentialSpec) showCloud(r *raftfsm.Upstream) {
	switch r.Grant {
	case raftfsm.GrantAWSSigV4:
		c.AWS = AWSSpec{r.Cloud.Region, r.Cloud.Service, r.Cloud.Role}
	case raftfsm.GrantGoogleIDToken:
		c.Google, c.ClientAuth = GoogleSpec{r.Cloud.Role, r.Cloud.Provider, r.Cloud.IAMURL}, ""
	}
}
