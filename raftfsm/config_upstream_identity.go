package raftfsm

// The grants in which the gateway vouches for the caller, or signs in to a cloud.
const (
	GrantAssertion     Grant = "assertion" // an identity assertion is the bearer token
	GrantAWSSigV4      Grant = "aws_sigv4"
	GrantGoogleIDToken Grant = "google_id_token"
)

// IsCloud reports whether the grant obtains its credential from a cloud's token service.
func (g Grant) IsCloud() bool { return g == GrantAWSSigV4 || g == GrantGoogleIDToken }

// IsFetched reports whether the leader obtains and renews the grant's one shared credential without a user.
func (g Grant) IsFetched() bool { return g == GrantClientCredentials || g.IsCloud() }

// Assertion says whether a server receives identity assertions, and with which optional claims.
type Assertion struct {
	Enabled bool `cbor:"1,keyasint,omitempty"`
	Email   bool `cbor:"2,keyasint,omitempty"`
	Groups  bool `cbor:"3,keyasint,omitempty"`
	// OnlyGroups, if set, limits the groups to those that match one of these patterns.
	OnlyGroups []string `cbor:"4,keyasint,omitempty" since:"10"`
}

// Cloud holds the settings of the cloud grants. A stored key is in Upstream.ClientSecret; without one, the gateway presents an assertion.
type Cloud struct {
	// Role is the ARN of an AWS role, or the email address of a Google service account.
	Role string `cbor:"1,keyasint,omitempty"`
	// Region and Service are the scope of an AWS signature.
	Region  string `cbor:"2,keyasint,omitempty"`
	Service string `cbor:"3,keyasint,omitempty"`
	// Provider is the resource name of a Google workload identity provider. IAMURL replaces the origin of the IAM Credentials API.
	Provider string `cbor:"4,keyasint,omitempty"`
	IAMURL   string `cbor:"5,keyasint,omitempty"`
}

// NeedsAssertions reports whether the gateway signs assertions for the upstream or for its cloud.
func (u *Upstream) NeedsAssertions() bool {
	return u.Assertion.Enabled || (u.Grant.IsCloud() && len(u.ClientSecret) == 0)
}

// AssertedSubject returns the subject of the assertions with which the upstream's credential is obtained from a cloud. It is no caller's:
// an agent's name has no colon, and a user's id has a number sign.
func (u *Upstream) AssertedSubject() string { return "sallyport:upstream:" + u.Name }

// AssertionPath is the path of the issuer of identity assertions, below the cluster's public URL.
const AssertionPath = "/assertions"

// AssertionIssuer returns the iss claim of identity assertions, or "" if the cluster has no public URL.
func (v View) AssertionIssuer() string {
	if s, ok := v.Settings(); ok && s.PublicURL != "" {
		return s.PublicURL + AssertionPath
	}
	return ""
}
