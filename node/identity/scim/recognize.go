package scim

import (
	"net/http"
	"strings"
)

// IsAuthenticated reports whether r is a SCIM request with the token of its identity provider.
func (s *Server) IsAuthenticated(r *http.Request) bool {
	rest, _ := strings.CutPrefix(r.URL.Path, "/idp/")
	name, path, _ := strings.Cut(rest, "/")
	_, ok := s.authenticate(r, name)
	return ok && strings.HasPrefix(path, "scim/v2/")
}
