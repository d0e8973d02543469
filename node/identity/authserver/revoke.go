package authserver

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// revoke handles token revocation (RFC 7009). Revoking an access token or a refresh token revokes the whole authorization.
func (s *Server) revoke(w http.ResponseWriter, r *http.Request) {
	form, err := readForm(w, r)
	if err != nil {
		s.fail(w, r, err)
		return
	}
	view := s.store.Read()
	c, err := s.authenticate(r.Context(), view, r, form)
	if err != nil {
		s.fail(w, r, err)
		return
	}
	id, err := s.authorizationToRevoke(view, c, form.Get("token"))
	if err == nil && id != "" {
		if err = s.conf.End(r.Context(), id, "the client asked for it"); errors.Is(err, raftfsm.ErrNotFound) {
			err = nil // already revoked by a concurrent request
		} else if err != nil {
			err = fmt.Errorf("revoke authorization %s: %w", id, err)
		}
	}
	if err != nil {
		s.fail(w, r, err)
		return
	}
	w.WriteHeader(http.StatusOK)
}

// authorizationToRevoke returns the id of the authorization behind one of the client's tokens, or "" if there is nothing to revoke.
func (s *Server) authorizationToRevoke(view raftfsm.View, c *client, token string) (authorization string, err error) {
	if token == "" {
		return "", refuse(invalidRequest, "The token parameter is missing")
	}
	if a, ok := AuthorizationOfRefreshToken(view, token); ok && a.Client == c.id {
		return a.ID, nil
	}
	t, err := s.Verify(token)
	switch {
	case err != nil || shortClientID(t.Client) != shortClientID(c.id):
		return "", nil
	case t.Authorization == "":
		return "", refuse(unsupportedTokenType, "This access token cannot be revoked individually, and stays valid until it expires. "+
			"An operator can revoke the gateway token or the agent that it came from")
	}
	return t.Authorization, nil
}
