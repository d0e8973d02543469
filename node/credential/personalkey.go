package credential

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/credentialparts"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ErrValue means that a personal API key is not a valid header value.
var ErrValue = errors.New("the key cannot be sent in a header: it is empty, too long, or has line breaks or control characters")

// maxValueBytes limits a personal API key.
const maxValueBytes = 8 << 10

// Enter stores a user's personal API keys for an upstream, replacing any earlier ones. values are in the order of the upstream's
// UserHeaders.
func (m *Manager) Enter(ctx context.Context, user, upstream string, values ...crypto.Secret) error {
	view := m.store.Read()
	u, ok := view.Upstream(upstream)
	if !ok || !u.EachUser {
		return fmt.Errorf("%w: %s", ErrNotConnectable, upstream)
	}
	command, err := SealPersonalKeys(m.keys, view, u, user, values, m.now().UnixMilli())
	if err != nil {
		return err
	}
	_, err = m.store.Apply(ctx, command)
	if errors.Is(err, raftfsm.ErrConflict) {
		return fmt.Errorf("%w: %w", ErrChanged, err)
	}
	if err != nil {
		return fmt.Errorf("store the value for server %s: %w", upstream, err)
	}
	return nil
}

// SealPersonalKeys returns the command that stores a user's keys as one credential. values are in the order of u.UserHeaders.
func SealPersonalKeys(
	keys credentialparts.Sealer, view raftfsm.View, u *raftfsm.Upstream, user string, values []crypto.Secret, now int64,
) (*raftfsm.PutCredential, error) {
	names := u.UserHeaders()
	if len(values) != len(names) {
		return nil, ErrChanged
	}
	c := raftfsm.Credential{
		Upstream: u.Name, Subject: raftfsm.UserSubject(user), Grant: u.Grant, State: raftfsm.CredentialActive, Header: u.Header,
		UpstreamIndex: u.ModifyIndex, ObtainTime: now,
	}
	parts := credentialparts.Values{Headers: map[string]string{}}
	for i, name := range names {
		text := strings.TrimSpace(values[i].ExposeString())
		if text == "" || len(text) > maxValueBytes || !httpguts.ValidHeaderFieldValue(text) {
			return nil, ErrValue
		}
		if strings.EqualFold(name, "Authorization") && !strings.Contains(text, " ") {
			text = "Bearer " + text
		}
		if name == u.Header {
			parts.Main = text
		} else {
			parts.Headers[http.CanonicalHeaderKey(name)] = text
		}
	}
	c.ID = raftfsm.CredentialID(c.Upstream, c.Subject)
	old, _ := view.Credential(c.ID)
	c.Generation = generation(old) + 1
	if err := credentialparts.SealInto(&c, keys, view, u.Regions, parts); err != nil {
		return nil, fmt.Errorf("seal the value for server %s: %w", u.Name, err)
	}
	return &raftfsm.PutCredential{Time: now, Credential: c}, nil
}
