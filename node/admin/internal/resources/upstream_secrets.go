package resources

import (
	"fmt"
	"net/http"
	"reflect"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/node/credential/credentialparts"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// upstreamWrite seals the secrets of an Upstream document into the command that stores it.
type upstreamWrite struct {
	api       *API
	view      raftfsm.View
	document  *manifest.Upstream
	next, old *raftfsm.Upstream // old is nil for a new upstream
	command   *raftfsm.PutUpstream
}

// sealSecrets seals all secrets except the URL's query. It reports whether any secret has changed, and whether a fixed header has.
func (w upstreamWrite) sealSecrets() (changed, headersChanged bool, err error) {
	spec := &w.document.Spec
	switch c := &spec.Credential; {
	case w.next.Source() == raftfsm.SourceSharedKey:
		if !w.keepsRevoked(raftfsm.SubjectGateway) {
			w.command.Credential, changed, err = w.api.sealValues(w.view, w.document, w.next, w.old)
		}
	case c.ClientSecret.Given() || c.PrivateKey.Given():
		changed, err = w.api.sealClientSecret(w.document, w.next, w.old)
	}
	var keyChanged bool
	if err == nil && len(w.next.FixedHeaders) > 0 {
		w.command.Headers, headersChanged, err = w.sealForOrigin(raftfsm.SubjectHeaders, w.fixedHeaders)
	}
	if err == nil && len(w.next.ClientCert) > 0 {
		w.command.TLS, keyChanged, err = w.sealForOrigin(raftfsm.SubjectTLS, w.clientKey)
	}
	return changed || headersChanged || keyChanged, headersChanged, err
}

// keepsRevoked reports whether the write is an automatic renewal of a revoked credential. Only apply may replace such a credential.
func (w upstreamWrite) keepsRevoked(subject string) bool {
	c, ok := w.view.Credential(raftfsm.CredentialID(w.next.Name, subject))
	return w.command.Renewal && ok && c.State == raftfsm.CredentialRevoked
}

// sealForOrigin seals a credential that is bound to the origin of the upstream's URL. merge combines the document with the stored values.
func (w upstreamWrite) sealForOrigin(
	subject string, merge func(m *secretMerger, stored credentialparts.Values) credentialparts.Values,
) (c *raftfsm.Credential, changed bool, err error) {
	if w.keepsRevoked(subject) {
		return nil, false, nil
	}
	var stored credentialparts.Values
	if c, ok := w.view.Credential(raftfsm.CredentialID(w.next.Name, subject)); ok && w.old != nil && c.State == raftfsm.CredentialActive {
		if stored, err = w.api.open(c); err != nil {
			return nil, false, err
		}
	}
	var m secretMerger
	values := merge(&m, stored)
	if len(m.missing) > 0 {
		return nil, false, m.missing
	}
	if m.kept != "" {
		if problem := endpointChange(w.old, w.next); problem != "" {
			return nil, false, secretNeeded(m.kept, problem)
		}
	}
	c, err = credentialparts.Seal(w.api.Data, w.view, w.next, subject, values)
	return c, !reflect.DeepEqual(values, stored), err
}

func (w upstreamWrite) fixedHeaders(m *secretMerger, stored credentialparts.Values) credentialparts.Values {
	return credentialparts.Values{Headers: m.mergeHeaders(w.document.Spec.Credential.Headers, stored.Headers)}
}

func (w upstreamWrite) clientKey(m *secretMerger, stored credentialparts.Values) credentialparts.Values {
	const at = "/spec/clientKey"
	key := m.merge(at, w.document.Spec.ClientKey, stored.Main)
	if m.kept != "" && !w.command.Renewal { // validation has matched any key that the document contains
		if _, err := pemfile.Pair(w.next.ClientCert, []byte(key)); err != nil {
			m.missing = secretNeeded(at, "the stored key does not match clientCert")
		}
	}
	return credentialparts.Values{Main: key}
}

// secretMerger fills the fields that a document writes as {set: true} with their stored values.
type secretMerger struct {
	kept    string            // the path of the first such field
	missing manifest.Problems // for such fields without a stored value
}

func (m *secretMerger) merge(at string, given manifest.Secret, stored string) string {
	switch {
	case !given.Value().Empty():
		return given.Value().ExposeString()
	case stored == "":
		m.missing = append(m.missing, secretNeeded(at, "no value is stored")...)
	case m.kept == "":
		m.kept = at
	}
	return stored
}

// mergeHeaders returns the values by canonical name. It skips the headers that users enter.
func (m *secretMerger) mergeHeaders(headers []manifest.StaticHeader, stored map[string]string) (values map[string]string) {
	for i, h := range headers {
		if !h.Value.Given() {
			continue
		}
		if values == nil {
			values = map[string]string{}
		}
		name := http.CanonicalHeaderKey(h.Name)
		values[name] = m.merge(fmt.Sprintf("/spec/credential/headers/%d/value", i), h.Value, stored[name])
	}
	return values
}
