package manifest

import (
	"cmp"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Record converts the document to its stored form, without timestamps.
func (a *Agent) Record() raftfsm.Agent {
	return raftfsm.Agent{
		Name: a.Metadata.Name, Labels: a.Metadata.Labels, Description: a.Metadata.Description,
		Roles: a.Spec.Roles, Clients: a.Spec.Clients, Limits: raftfsm.Limits(a.Spec.Limits),
		Owner:             a.Spec.Owner,
		ReturnURL:         a.Spec.ReturnURL,
		SelfServiceMillis: time.Duration(a.Spec.SelfService).Milliseconds(),
		RefusalsAsResults: a.Spec.ToolErrors == ToolErrorsResult, SearchTools: a.Spec.Tools == ToolsSearch, PinnedTools: a.Spec.PinnedTools,
	}
}

// AgentOf converts a stored agent to a document.
func AgentOf(r *raftfsm.Agent) *Agent {
	a := &Agent{
		Envelope: envelope(KindAgent, r.Name, r.Description, r.Labels, r.Meta),
		Spec: AgentSpec{
			Roles: r.Roles, Clients: r.Clients, Limits: Limits(r.Limits), Owner: r.Owner, PinnedTools: r.PinnedTools, ReturnURL: r.ReturnURL,
			SelfService: Duration(time.Duration(r.SelfServiceMillis) * time.Millisecond),
		},
	}
	if r.SearchTools {
		a.Spec.Tools = ToolsSearch
	}
	if r.RefusalsAsResults {
		a.Spec.ToolErrors = ToolErrorsResult
	}
	return a
}

// Record converts the document to its stored form, without timestamps and without secrets, which the caller must seal first.
func (u *Upstream) Record() raftfsm.Upstream {
	s, c := &u.Spec, &u.Spec.Credential
	r := raftfsm.Upstream{
		Name:           u.Metadata.Name,
		Labels:         u.Metadata.Labels,
		Description:    u.Metadata.Description,
		URL:            s.URL,
		OpenAPI:        s.OpenAPI.record(),
		Insecure:       s.Insecure,
		Listing:        s.Listing.record(),
		UserData:       s.UserData,
		AllowService:   s.AllowService,
		ActAsUser:      s.ActAsUser,
		Limits:         raftfsm.Limits(s.Limits),
		Pin:            s.Pin,
		Recording:      s.Recording(),
		NoCompression:  s.Compression == compressionOff,
		NoIdleProbes:   s.Probe == probeNever,
		NoSessionState: s.SessionState == sessionStateNone,
		PlainHeaders:   s.canonicalPlainHeaders(),
		PassHeaders:    canonicalHeaders(s.PassHeaders),
		TimeoutMillis:  time.Duration(s.Timeout).Milliseconds(),
		CACert:         []byte(s.CACert.String()),
		ClientCert:     []byte(s.ClientCert.String()),
		TokenHeader:    c.TokenHeader.Name,
		TokenScheme:    c.TokenHeader.Scheme,
		StaleMillis:    s.OnStale.millis(),
		Grant:          cmp.Or(c.Grant, raftfsm.GrantNone),
		Regions:        s.Regions,
		SecretRefs:     u.secretRefs(),
	}
	for tool, limits := range s.ToolLimits {
		if r.ToolLimits == nil {
			r.ToolLimits = map[string]raftfsm.Limits{}
		}
		r.ToolLimits[tool] = raftfsm.Limits(limits)
	}
	r.Headers, r.FixedHeaders = c.headerNames()
	r.Assertion = c.Assertion.record()
	r.Assertion.Enabled = r.Assertion.Enabled || c.Grant == raftfsm.GrantAssertion
	// Validate has made sure that the fields of other grants are empty.
	r.Header = c.Header.Name
	r.EachUser = c.EachUser
	r.SharedAccount = c.Shared
	r.Parameters = namesOf(c.Query)
	r.PathKeys = namesOf(c.Path)
	r.Cloud = c.recordCloud()
	r.Issuer = c.Issuer
	r.TokenURL = c.TokenURL
	r.ClientID = c.ClientID
	r.ClientAuth = c.clientAuth()
	r.Scopes = c.Scopes
	r.Resource = c.Resource
	r.OmitResource = c.OmitResource
	r.KeyID = c.KeyID
	r.PrivateKeyAlg = c.Algorithm
	r.Certificate = []byte(c.Certificate.String())
	r.Audience = c.Audience
	r.SubjectToken = c.SubjectToken
	r.PresentedToken = c.PresentedToken
	r.Actor = c.Actor
	r.AssertionAudience = c.AssertionAudience
	r.SubjectTokenType, r.TokenParams = c.SubjectTokenType, c.TokenParams
	r.Reuse = c.Reuse.canonical()
	r.KeepAliveMillis = time.Duration(c.KeepAlive).Milliseconds()
	r.AllowSilentPKCE = c.AllowSilentPKCE
	r.AuthorizeParams = c.AuthorizeParams
	r.Registration = c.Registration
	r.AuthorizeURL = c.AuthorizeURL
	r.RevocationURL = c.RevocationURL
	return r
}

// UpstreamOf converts a stored upstream to a document. hasValue reports whether a value for the static grant is stored; that value is kept
// outside r.
func UpstreamOf(r *raftfsm.Upstream, hasValue bool) *Upstream {
	u := &Upstream{
		Envelope: envelope(KindUpstream, r.Name, r.Description, r.Labels, r.Meta),
		Spec: UpstreamSpec{
			URL:          r.Address(),
			OpenAPI:      openAPIOf(r),
			Insecure:     r.Insecure,
			Listing:      listingOf(r),
			UserData:     r.UserData,
			AllowService: r.AllowService,
			ActAsUser:    r.ActAsUser,
			Limits:       Limits(r.Limits),
			Pin:          r.Pin,
			Record:       r.Recording.Mode,
			RecordUntil:  recordUntilOf(r.Recording),
			PlainHeaders: r.PlainHeaders,
			PassHeaders:  r.PassHeaders,
			Timeout:      Duration(time.Duration(r.TimeoutMillis) * time.Millisecond),
			CACert:       NewText(string(r.CACert)),
			ClientCert:   NewText(string(r.ClientCert)),
			Regions:      r.Regions,
			OnStale:      OnStale{Serve: Duration(time.Duration(r.StaleMillis) * time.Millisecond)},
			Credential: CredentialSpec{
				Grant:        r.Grant,
				Issuer:       r.Issuer,
				TokenURL:     r.TokenURL,
				ClientID:     r.ClientID,
				ClientAuth:   r.ClientAuth,
				Certificate:  NewText(string(r.Certificate)),
				KeyID:        r.KeyID,
				Algorithm:    r.PrivateKeyAlg,
				Scopes:       r.Scopes,
				Resource:     r.Resource,
				OmitResource: r.OmitResource,
				Header:       StaticHeader{Name: r.Header},
				Headers:      append(storedHeaders(r.Headers, hasValue && !r.EachUser), storedHeaders(r.FixedHeaders, true)...),
				TokenHeader:  TokenHeader{r.TokenHeader, r.TokenScheme},
				Query:        storedHeaders(r.Parameters, hasValue),
				Path:         storedHeaders(r.PathKeys, hasValue),

				Reuse:           Reuse(r.Reuse),
				KeepAlive:       Duration(time.Duration(r.KeepAliveMillis) * time.Millisecond),
				Registration:    r.Registration,
				AllowSilentPKCE: r.AllowSilentPKCE,
				AuthorizeParams: r.AuthorizeParams,
				AuthorizeURL:    r.AuthorizeURL,
				RevocationURL:   r.RevocationURL,

				AssertionAudience: r.AssertionAudience,
				SubjectTokenType:  r.SubjectTokenType,
				TokenParams:       r.TokenParams,
				PresentedToken:    r.PresentedToken,

				Audience:     r.Audience,
				SubjectToken: r.SubjectToken,
				Actor:        r.Actor,
				EachUser:     r.EachUser,
				Shared:       r.SharedAccount,
			},
		},
	}
	if r.NoIdleProbes {
		u.Spec.Probe = probeNever
	}
	if r.NoSessionState {
		u.Spec.SessionState = sessionStateNone
	}
	if r.NoCompression {
		u.Spec.Compression = compressionOff
	}
	for tool, limits := range r.ToolLimits {
		if u.Spec.ToolLimits == nil {
			u.Spec.ToolLimits = map[string]Limits{}
		}
		u.Spec.ToolLimits[tool] = Limits(limits)
	}
	c := &u.Spec.Credential
	c.showCloud(r)
	c.Assertion = assertionOf(r.Assertion, r.Grant == raftfsm.GrantAssertion)
	switch {
	case r.Grant == raftfsm.GrantStatic && hasValue:
		if r.Header != "" {
			c.Header.Value = StoredSecret()
		}
	case len(r.ClientSecret) == 0:
	case r.ClientAuth == raftfsm.PrivateKeyJWT:
		c.PrivateKey = StoredSecret()
	default:
		c.ClientSecret = StoredSecret()
	}
	if len(r.ClientCert) > 0 {
		u.Spec.ClientKey = StoredSecret()
	}
	u.showSecretRefs(r.SecretRefs)
	return u
}

func namesOf(list []StaticHeader) (names []string) {
	for _, h := range list {
		names = append(names, h.Name)
	}
	return names
}

// storedHeaders builds the headers or query parameters for a response, with {set: true} in place of each stored value.
func storedHeaders(names []string, hasValue bool) (list []StaticHeader) {
	for _, name := range names {
		h := StaticHeader{Name: name}
		if hasValue {
			h.Value = StoredSecret()
		}
		list = append(list, h)
	}
	return list
}

func envelope(k Kind, name, description string, labels map[string]string, m raftfsm.Meta) Envelope {
	e := Envelope{APIVersion: APIVersion, Kind: k, Metadata: Metadata{Name: name, Description: description, Labels: labels}}
	if m.CreateTime != 0 {
		e.Metadata.Created, e.Metadata.Modified = time.UnixMilli(m.CreateTime).UTC(), time.UnixMilli(m.ModifyTime).UTC()
	}
	return e
}
