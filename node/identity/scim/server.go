// Package scim is a SCIM 2.0 service provider (RFC 7643, RFC 7644), through which identity providers provision users and groups.
//
// Each identity provider has its own endpoint, /idp/{name}/scim/v2, and cannot see another's resources. Users are stored as
// raftfsm.SCIMUser and groups as raftfsm.Group. The server must run on the leader, because it reads its own writes.
//
// It accepts requests as Okta and Microsoft Entra send them, including their deviations from the RFCs. Deactivation has priority: a request
// that deactivates a user does so even if the rest of the request is invalid.
package scim

import (
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Store is the replicated state. Apply returns once the command is committed and applied, and returns the command's error.
type Store interface {
	Read() raftfsm.View
	Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
}

// Config holds a Server's dependencies.
type Config struct {
	Store Store
	// End revokes all access of a user (a raftfsm.User.ID), and returns once every node has confirmed. Its error is logged.
	// asideUntil is as in raftfsm.Revocation.
	End func(ctx context.Context, user, reason string, asideUntil int64) error
	// NamesGroup reports whether a rule names a group, which is given as IDP#NAME.
	NamesGroup func(group string) bool
	// PublicURL returns the base of the URLs in responses.
	PublicURL func() string
	Metrics   prometheus.Registerer // may be nil
	Logger    *slog.Logger
}

// Server serves the SCIM endpoints of all identity providers. It is safe for concurrent use.
type Server struct {
	store     Store
	end       func(ctx context.Context, user, reason string, asideUntil int64) error
	publicURL func() string
	responses *prometheus.CounterVec
	log       *slog.Logger
	now       func() time.Time

	namesGroup func(group string) bool
}

// New returns a Server.
func New(c Config) *Server {
	return &Server{
		store: c.Store, end: c.End, publicURL: c.PublicURL, log: c.Logger, now: time.Now, namesGroup: c.NamesGroup,
		responses: newResponseCounter(c.Metrics),
	}
}

// request is an authenticated request from the identity provider idp.
type request struct {
	*http.Request
	idp    *raftfsm.IdentityProvider
	base   string // the URL of this provider's SCIM endpoint
	id     string // the resource id in the path; empty for a collection
	query  url.Values
	wanted selection
}

// ServeHTTP serves the paths below /idp/{name}/scim/v2.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/idp/"), "/scim/v2")
	a, err := s.answer(r, name, strings.Trim(rest, "/"))
	if err != nil {
		a = s.errorResponse(r, name, err)
	}
	s.noteToken(r, name)
	s.countResponse(name, a.status)
	a.write(w)
}

func (s *Server) answer(r *http.Request, name, path string) (*response, error) {
	idp, ok := s.authenticate(r, name)
	if !ok {
		return nil, errUnauthorized()
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		// Ignoring a malformed filter would return all users.
		return nil, badRequest(invalidSyntax, "The URL's query is malformed. Percent-encode its values (RFC 3986).")
	}
	wanted, err := selected(query)
	if err != nil {
		return nil, err
	}
	endpoint, id, _ := strings.Cut(path, "/")
	req := &request{Request: r, idp: idp, base: s.publicURL() + "/idp/" + name + "/scim/v2", id: id, query: query, wanted: wanted}
	switch {
	case endpoint == "Bulk", endpoint == "Me", strings.HasSuffix(path, ".search"):
		return nil, notImplemented("Bulk operations, /Me and .search are not supported. Use /Users and /Groups.")
	case endpoint == "Users":
		return serve(users{s}, req)
	case endpoint == "Groups":
		return serve(groups{s}, req)
	}
	return discover(req, endpoint)
}

// resources holds the handlers of one resource type.
type resources interface {
	list(*request) (*response, error)
	create(*request) (*response, error)
	get(*request) (*response, error)
	replace(*request) (*response, error)
	modify(*request) (*response, error)
	remove(*request) (*response, error)
}

func serve(all resources, r *request) (*response, error) {
	if r.id == "" {
		switch r.Method {
		case http.MethodGet:
			return all.list(r)
		case http.MethodPost:
			return all.create(r)
		}
		return nil, notAllowed("GET, POST")
	}
	switch r.Method {
	case http.MethodGet:
		return all.get(r)
	case http.MethodPut:
		return all.replace(r)
	case http.MethodPatch:
		return all.modify(r)
	case http.MethodDelete:
		return all.remove(r)
	}
	return nil, notAllowed("GET, PUT, PATCH, DELETE")
}

// BodyLimit returns the body size limit for a request that another node forwarded. Only authenticated SCIM requests get the large limit.
func (s *Server) BodyLimit(r *http.Request) int64 {
	if s.IsAuthenticated(r) {
		return maxBodyBytes
	}
	return 1 << 20
}
