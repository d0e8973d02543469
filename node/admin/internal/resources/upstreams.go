package resources

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/credentialparts"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *API) upstreams() resource[manifest.Upstream] {
	return resource[manifest.Upstream]{
		kind:    manifest.KindUpstream,
		writers: route.Operators,
		list: func(v raftfsm.View, p route.SearchPage) *wire.List[manifest.Upstream] {
			nameOf := func(r *raftfsm.Upstream) string { return r.Name }
			return route.SearchOf(p, v.Upstreams(), nameOf, func(r *raftfsm.Upstream) *manifest.Upstream { return UpstreamDocument(v, r) })
		},
		find: func(v raftfsm.View, name string) (*manifest.Upstream, uint64, bool) {
			r, ok := v.Upstream(name)
			if !ok {
				return nil, 0, false
			}
			d := UpstreamDocument(v, r)
			d.Status.Pin = PinStatus(v, r)
			d.Status.SharedAccount = sharedAccountStatus(v, r, a.Clock())
			d.Status.LastError = manifest.LastErrorOf(r.LastError)
			_, d.Status.ClientCertExpires = credential.ClientCertValidity(r)
			d.Status.Today = lookup.DailyUse(v, raftfsm.CapUpstream, name)
			d.Status.ToolsToday = dailyUseOfTools(v, r)
			return d, r.EditIndex(), true
		},
		plan: func(ctx context.Context, v raftfsm.View, d *manifest.Upstream) (plan[manifest.Upstream], error) {
			if d.Spec.Credential.Shared && !v.Has(raftfsm.FeatureSharedAccounts) {
				return plan[manifest.Upstream]{}, needsUpgrade(raftfsm.FeatureSharedAccounts, "credential.shared")
			}
			if d.Record().NoIdleProbes && !v.Has(raftfsm.FeatureProbeSetting) {
				return plan[manifest.Upstream]{}, huma.Error409Conflict(raftfsm.FeatureProbeSetting.Refusal("probe") +
					". Until then, no idle server is probed")
			}
			if d.Spec.Credential.KeepAlive != 0 && !v.Has(raftfsm.FeatureRestingAccounts) {
				return plan[manifest.Upstream]{}, needsUpgrade(raftfsm.FeatureRestingAccounts, "credential.keepAlive")
			}
			if err := cmp.Or(checkClearKeys(v, d), checkPathKeys(v, d)); err != nil {
				return plan[manifest.Upstream]{}, err
			}
			leftOut, err := reduceDescription(v, d)
			if err != nil {
				return plan[manifest.Upstream]{}, err
			}
			p, err := a.planUpstream(ctx, v, d)
			p.warnings = slices.Concat(p.warnings, d.Warnings(), leftOut)
			return p, err
		},
		delete: func(name, _ string) raftfsm.Command { return &raftfsm.DeleteUpstream{Name: name} },
	}
}

// checkPathKeys refuses keys in the path that the cluster cannot store yet. It also refuses to drop a key whose placeholder stays, as the
// get and apply of a client that does not know credential.path would.
func checkPathKeys(v raftfsm.View, d *manifest.Upstream) error {
	next := d.Record()
	if len(next.PathKeys) > 0 && !v.Has(raftfsm.FeaturePathKeys) {
		return needsUpgrade(raftfsm.FeaturePathKeys, "credential.path")
	}
	old, exists := v.Upstream(next.Name)
	if !exists {
		return nil
	}
	for _, name := range old.PathKeys {
		if placeholder := manifest.PathPlaceholder(name); strings.Contains(next.URL, placeholder) && !slices.Contains(next.PathKeys, name) {
			return manifest.Problems{{
				Pointer: "/spec/url", Message: "has " + placeholder + ", but credential.path no longer has its value: keep both, or remove both",
			}}
		}
	}
	return nil
}

// UpstreamDocument returns an upstream as a GET shows it, without secrets.
func UpstreamDocument(v raftfsm.View, r *raftfsm.Upstream) *manifest.Upstream {
	_, has := storedValue(v, r)
	return manifest.UpstreamOf(r, has)
}

// storedValue returns the upstream's shared credential, and reports whether that holds an active static value.
func storedValue(v raftfsm.View, r *raftfsm.Upstream) (*raftfsm.Credential, bool) {
	c, ok := v.Credential(raftfsm.CredentialID(r.Name, raftfsm.SubjectGateway))
	isStatic := ok && r.Grant == raftfsm.GrantStatic && c.Grant == raftfsm.GrantStatic
	return c, isStatic && c.State == raftfsm.CredentialActive && len(c.Sealed) > 0
}

func credentialRevoked(v raftfsm.View, upstream string) bool {
	c, ok := v.Credential(raftfsm.CredentialID(upstream, raftfsm.SubjectGateway))
	return ok && c.State == raftfsm.CredentialRevoked
}

// previewUpstream predicts the result of writing an upstream, for callers who may only do a dry run. It never compares secrets with the
// stored ones, so these callers cannot test guesses.
func previewUpstream(v raftfsm.View, d *manifest.Upstream) (p plan[manifest.Upstream], err error) {
	next := d.Record()
	if address, query, _ := strings.Cut(next.URL, "?"); query != "" {
		next.URL, next.Query = address, raftfsm.HideQuery(query)
	}
	if c := &d.Spec.Credential; c.ClientSecret.Given() || c.PrivateKey.Given() {
		next.ClientSecret = []byte("given")
	}
	command := &raftfsm.PutUpstream{Upstream: next} // only for a draft: it has no secrets
	p.result = manifest.UpstreamOf(&next, !next.EachUser)
	p.command = command
	if old, exists := v.Upstream(next.Name); exists {
		p.current = old.EditIndex()
		command.Upstream.SecretGeneration = old.SecretGeneration
		command.Rebind = needsRebind(old, &next)
		unstamped := *old
		unstamped.Meta = raftfsm.Meta{}
		equal, err := equalDocuments(UpstreamDocument(v, &unstamped), p.result)
		if err != nil || equal {
			p.result = UpstreamDocument(v, old)
			p.command = nil
		}
		return p, err
	}
	return p, nil
}

// planUpstream prepares the write of an upstream. It encrypts new secrets, keeps the stored ones where the document has {set: true}, and
// detects whether anything changes.
func (a *API) planUpstream(ctx context.Context, v raftfsm.View, d *manifest.Upstream) (plan[manifest.Upstream], error) {
	if may := route.Operators.AndTeams(); !may.Permits(route.Caller(ctx).Role) {
		return previewUpstream(v, d)
	}
	if t := route.Caller(ctx).TeamIn(v); t != nil {
		if err := teamMayChange(v, t, wire.ResourceName{Kind: d.Kind, Name: d.Metadata.Name}, manifest.DocumentFits(t, d)); err != nil {
			return planReadOnlyUpstream(v, d, err)
		}
	}
	if err := a.fillRefs(ctx, v, d); err != nil {
		return plan[manifest.Upstream]{}, err
	}
	next := d.Record()
	old, exists := v.Upstream(next.Name)
	p := plan[manifest.Upstream]{}
	command := &raftfsm.PutUpstream{Time: a.Now(), Expect: &p.current}
	var before manifest.Resource
	if exists {
		p.current = old.EditIndex()
		next.SecretGeneration = old.SecretGeneration
		unstamped := *old
		unstamped.Meta = raftfsm.Meta{}
		before = UpstreamDocument(v, &unstamped)
	}

	// Admins with the role "operator" may not change spec.passHeaders. Nor may they redirect a grant that exchanges users' sign-in tokens:
	// they can issue gateway tokens for any user, so they could have those sign-in tokens sent to their own server.
	passed := (exists && slices.Equal(old.PassHeaders, next.PassHeaders)) || len(next.PassHeaders) == 0
	if may := route.Security; !passed && !may.Permits(route.Caller(ctx).Role) {
		return plan[manifest.Upstream]{}, huma.Error403Forbidden(
			"changing spec.passHeaders needs a token of the role " + route.RoleList(may),
		)
	}
	if next.Grant.OnBehalf() && route.Caller(ctx).Role != wire.RoleOwner && (!exists || redirectsSignIns(old, &next)) {
		return plan[manifest.Upstream]{}, errRedirectsSignIns(next.Name)
	}
	var queryChanged bool
	var err error
	command.Query, queryChanged, err = a.sealQuery(v, &next, old)
	if err != nil {
		return plan[manifest.Upstream]{}, err
	}
	if err := checkAssertionChange(route.Caller(ctx).Role, old, &next, queryChanged); err != nil {
		return plan[manifest.Upstream]{}, err
	}
	var headersChanged bool
	p.secretChanged, headersChanged, err = (upstreamWrite{a, v, d, &next, old, command}).sealSecrets()
	if err != nil {
		return plan[manifest.Upstream]{}, err
	}
	if route.Caller(ctx).Role != wire.RoleOwner && next.Grant.IsCloud() && headersChanged { // protect sees only the names of the headers
		return plan[manifest.Upstream]{}, errOwnersOnly(cloudIdentityFields)
	}
	if route.Caller(ctx).Role != wire.RoleOwner && next.Grant.OnBehalf() && headersChanged {
		return plan[manifest.Upstream]{}, errRedirectsSignIns(next.Name)
	}
	if route.Caller(ctx).Role != wire.RoleOwner && reroutesRefs(old, &next, p.secretChanged) {
		return plan[manifest.Upstream]{}, huma.Error403Forbidden(
			"only owners change the headers, parameters and operations that go with secrets from Vault: use a token of the role owner",
		)
	}
	p.secretChanged = p.secretChanged || queryChanged
	p.warnings = append(p.warnings, assertionWarnings(v, &next)...)
	p.result = manifest.UpstreamOf(&next, !next.EachUser)
	// Rewrite an unchanged upstream if its credential was revoked, because applying it again is how an operator requests a new one.
	if exists && !p.secretChanged && !credentialRevoked(v, next.Name) {
		if equal, err := equalDocuments(before, p.result); err != nil || equal {
			p.result = UpstreamDocument(v, old)
			return p, err
		}
		oldRecording := next
		oldRecording.Recording = old.Recording
		isRestEqual, err := equalDocuments(before, manifest.UpstreamOf(&oldRecording, !next.EachUser))
		command.OnlyRecording = err == nil && isRestEqual
		oldLabels := oldRecording
		oldLabels.Description = old.Description
		oldLabels.Labels = old.Labels
		oldLabels.Listing = old.Listing
		isRelabelled, err := equalDocuments(before, manifest.UpstreamOf(&oldLabels, !next.EachUser))
		command.Relabel = err == nil && isRelabelled
	}
	command.Rebind = exists && needsRebind(old, &next)
	command.Upstream = next
	p.command = command
	return p, nil
}

func errRedirectsSignIns(upstream string) error {
	return huma.Error403Forbidden(
		"server " + upstream + " uses the sign-in tokens of users: choosing their destination, resource, scopes, headers or operations " +
			"needs a token of the role owner",
	)
}

// redirectsSignIns reports whether a change may send users' sign-in tokens elsewhere, or exchange them for tokens to another service.
func redirectsSignIns(old, next *raftfsm.Upstream) bool {
	before, _, _ := strings.Cut(old.URL, "?")
	after, _, _ := strings.Cut(next.URL, "?")
	urlIsResource := next.Resource == "" && !next.OmitResource && next.Grant != raftfsm.GrantJWTBearerOBO
	resourceChanged := urlIsResource && before != after
	return old.Grant != next.Grant || resourceChanged || destinationChange(old, next) != "" ||
		raftfsm.FirstChange(old, next, raftfsm.AffectsTarget) != "" || changesRouting(old, next)
}

// changesRouting reports whether other headers or parameters may go with a credential. The description of a REST API declares some.
func changesRouting(old, next *raftfsm.Upstream) bool {
	return raftfsm.FirstChange(old, next, raftfsm.AffectsRouting) != "" || old.OpenAPI.Extract != next.OpenAPI.Extract
}

// needsRebind reports whether accounts must be connected again because a new CA could certify a different server.
func needsRebind(old, next *raftfsm.Upstream) bool {
	return next.Source().IsFromPerson() && raftfsm.FirstChange(old, next, raftfsm.AffectsTrust) != ""
}

// sealValues encrypts the values of a static credential. Unchanged values are encrypted again, because the ciphertext is bound to the
// credential's generation (version), which the write increments.
func (a *API) sealValues(
	v raftfsm.View, d *manifest.Upstream, next, old *raftfsm.Upstream,
) (c *raftfsm.Credential, changed bool, err error) {
	var stored credentialparts.Values
	if old != nil {
		if c, ok := storedValue(v, old); ok {
			if stored, err = a.open(c); err != nil {
				return nil, false, err
			}
		}
	}
	values, kept, err := staticValues(&d.Spec.Credential, stored)
	if err != nil {
		return nil, false, err
	}
	if kept != "" {
		if problem := destinationChange(old, next); problem != "" {
			return nil, false, secretNeeded(kept, problem)
		}
	}
	c, err = credentialparts.Seal(a.Data, v, next, raftfsm.SubjectGateway, values)
	return c, !reflect.DeepEqual(values, stored), err
}

// staticValues merges the document's static secrets with the stored ones, which fill each field written as {set: true}. kept is the path of
// the first such field.
func staticValues(c *manifest.CredentialSpec, stored credentialparts.Values) (values credentialparts.Values, kept string, err error) {
	var m secretMerger
	if c.Header.Name != "" {
		values.Main = m.merge("/spec/credential/header/value", c.Header.Value, stored.Main)
	}
	values.Headers = m.mergeHeaders(c.Headers, stored.Headers)
	query, _ := url.ParseQuery(stored.Query) // cannot fail: this function encoded it
	var parameters []string
	for i, q := range c.Query {
		text := m.merge(fmt.Sprintf("/spec/credential/query/%d/value", i), q.Value, query.Get(q.Name))
		parameters = append(parameters, url.QueryEscape(q.Name)+"="+url.QueryEscape(text))
	}
	values.Query = strings.Join(parameters, "&")
	for i, key := range c.Path {
		if values.Path == nil {
			values.Path = map[string]string{}
		}
		values.Path[key.Name] = m.merge(fmt.Sprintf("/spec/credential/path/%d/value", i), key.Value, stored.Path[key.Name])
	}
	if len(m.missing) > 0 {
		return credentialparts.Values{}, "", m.missing
	}
	return values, m.kept, nil
}

// sealQuery moves the URL's query out of next into an encrypted credential, after replacing each [hidden] placeholder with the stored
// value. c is nil if the stored credential is still current.
func (a *API) sealQuery(v raftfsm.View, next, old *raftfsm.Upstream) (c *raftfsm.Credential, changed bool, err error) {
	address, shown, _ := strings.Cut(next.URL, "?")
	if shown == "" {
		return nil, false, nil
	}
	stored, err := a.storedQuery(v, old)
	if err != nil {
		return nil, false, err
	}
	query, ok := credentialparts.FillIn(shown, stored)
	if !ok {
		return nil, false, secretNeeded("/spec/url", "[hidden] stands for a stored value, but none is stored")
	}
	if query != shown {
		if problem := endpointChange(old, next); problem != "" {
			return nil, false, secretNeeded("/spec/url", problem)
		}
	}
	next.URL, next.Query = address, raftfsm.HideQuery(query)
	if query == stored && old.Query != "" {
		return nil, false, nil
	}
	c, err = credentialparts.Seal(a.Data, v, next, raftfsm.SubjectURL, credentialparts.Values{Query: query})
	return c, query != stored, err
}

// storedQuery returns the decrypted query of an upstream's URL, or "" if it has none or it was revoked.
func (a *API) storedQuery(v raftfsm.View, u *raftfsm.Upstream) (string, error) {
	if u == nil {
		return "", nil
	}
	if u.Query == "" {
		_, query, _ := strings.Cut(u.URL, "?")
		return query, nil
	}
	c, ok := v.Credential(raftfsm.CredentialID(u.Name, raftfsm.SubjectURL))
	if !ok || c.State != raftfsm.CredentialActive {
		return "", nil
	}
	values, err := a.open(c)
	return values.Query, err
}

// open decrypts the values of a shared credential.
func (a *API) open(c *raftfsm.Credential) (credentialparts.Values, error) {
	text, err := a.Data.OpenHere(c.Sealed, crypto.CredentialBinding(c.ID, c.Generation))
	if err != nil {
		return credentialparts.Values{}, fmt.Errorf("open the value of credential %s: %w", c.ID, err)
	}
	return credentialparts.Read(c, text)
}

// sealClientSecret sets next.ClientSecret to the client secret or private key: newly sealed if it changed, or else the old ciphertext.
func (a *API) sealClientSecret(d *manifest.Upstream, next, old *raftfsm.Upstream) (changed bool, err error) {
	pointer, secret := "/spec/credential/clientSecret", d.Spec.Credential.ClientSecret.Value()
	if next.ClientAuth == raftfsm.PrivateKeyJWT {
		pointer, secret = "/spec/credential/privateKey", d.Spec.Credential.PrivateKey.Value()
	}
	stored := old != nil && len(old.ClientSecret) > 0
	sameSort := stored && (old.ClientAuth == raftfsm.PrivateKeyJWT) == (next.ClientAuth == raftfsm.PrivateKeyJWT)
	if secret.Empty() {
		if !sameSort {
			return false, secretNeeded(pointer, "none is stored")
		}
		if problem := destinationChange(old, next); problem != "" {
			return false, secretNeeded(pointer, problem)
		}
		next.ClientSecret = old.ClientSecret
		return false, nil
	}
	if sameSort {
		kept, err := a.Control.Open(old.ClientSecret, crypto.ClientSecretBinding(old.Name, old.SecretGeneration))
		if err != nil {
			return false, fmt.Errorf("open the client secret of server %s: %w", old.Name, err)
		}
		if kept.Equal(secret) {
			next.ClientSecret = old.ClientSecret
			return false, nil
		}
	}
	next.SecretGeneration++
	next.ClientSecret, err = a.Control.Seal(secret, crypto.ClientSecretBinding(next.Name, next.SecretGeneration))
	return true, err
}

// destinationChange describes a change that would send a stored secret to a different recipient, or returns "". Without this check, anyone
// who may edit an upstream could have its secret sent to their own server.
func destinationChange(old, next *raftfsm.Upstream) string {
	switch {
	case raftfsm.FirstChange(old, next, raftfsm.AffectsIssuer) != "":
		return "issuer, tokenURL, authorizeURL or revocationURL has changed, and the stored secret is for another authorization server"
	case old.Grant != next.Grant && (old.Grant.IsCloud() || next.Grant.IsCloud()):
		return "grant has changed, and the stored secret is for another service"
	case raftfsm.FirstChange(old, next, raftfsm.AffectsClient) != "":
		return "clientID has changed, and the stored secret is for another client"
	}
	return endpointChange(old, next)
}

// endpointChange describes a change to the upstream's URL or TLS settings that could send its stored secret to another server, or returns
// "".
func endpointChange(old, next *raftfsm.Upstream) string {
	switch {
	case raftfsm.Origin(old.URL) != raftfsm.Origin(next.URL):
		return "url has changed, and the stored secret is for the old URL"
	case raftfsm.FirstChange(old, next, raftfsm.AffectsTrust) != "":
		return "caCert has changed, so the stored secret could reach a different host"
	case !old.Insecure && next.Insecure:
		return "insecure would allow the stored secret to be sent without encryption"
	}
	return ""
}

func secretNeeded(pointer, why string) manifest.Problems {
	return manifest.Problems{{Pointer: pointer, Message: why + ": give the secret itself", NeedsSecret: true}}
}
