package server

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/node/audit/clusterlog"
	"github.com/sallyport-gateway/sallyport/node/forward"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	idpevents "github.com/sallyport-gateway/sallyport/node/identity/events"
	issuers "github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/identity/scim"
	"github.com/sallyport-gateway/sallyport/node/server/addresses"
	"github.com/sallyport-gateway/sallyport/node/web/adminconsole"
	"github.com/sallyport-gateway/sallyport/node/web/userpages"
)

// pages holds the handlers for pagePaths.
type pages struct {
	users        *userpages.Handler
	provisioning *scim.Server
	local        http.Handler // serves a request on this node
	onLeader     http.Handler // serves a request on the leader

	recordConsoleForm adminconsole.RecordSubmission
}

// pagePaths returns the paths that the leader serves: pages for users, OAuth endpoints for MCP clients, and endpoints for identity
// providers.
func pagePaths() []string {
	return []string{
		userpages.PathLogin, userpages.PathLogout, userpages.PathCallback, userpages.PathCallback + "/{issuer}", userpages.PathConnect,
		userpages.PathConnect + "/{upstream}", userpages.PathAuthorize, admins.PathConfirm, userpages.PathServers, userpages.PathTokens,
		userpages.PathConnect + "/{upstream}" + userpages.SuffixReturn, userpages.PathApprovals, userpages.PathApprovals + "/{id}",
		userpages.PathCalls,
		authserver.PathMetadata, authserver.PathToken, authserver.PathRegister, authserver.PathRevoke, authserver.PathKeys,
		authserver.PathConnector,
		"/idp/",
	}
}

func newPages(
	c *cluster.Node, peers *forward.Peers, users *userpages.Handler, authServer *authserver.Server, providers *issuers.Introspector,
	revoke *revoker.Revoker, records *clusterlog.Log, namesGroup func(string) bool, metrics prometheus.Registerer, log *slog.Logger,
	inTurn func(http.Handler) http.Handler,
) pages {
	publicURL := func() string { return addresses.ClusterURL(c.Read()) }
	provisioning := scim.New(scim.Config{
		Store: c, End: revoke.User, NamesGroup: namesGroup, PublicURL: publicURL, Metrics: metrics, Logger: log,
	})
	receiver := idpevents.New(idpevents.Config{
		Store: c, Verifier: providers, End: revoke.User, EndSession: revoke.Session, PublicURL: publicURL, Logger: log,
		EndRoutinely: revoke.UserRoutinely, EndAdminToken: revoke.SignOut,
		Called: func(ctx context.Context, user string) bool { return len(records.Latest(ctx, user)) > 0 },
	})
	mux := http.NewServeMux()
	mux.Handle("/", users)
	mux.Handle(userpages.PathAuthorize, users)
	mux.Handle("/oauth/", authServer)
	mux.Handle(authserver.PathMetadata, authServer)
	mux.Handle("/idp/{name}/scim/v2/", provisioning)
	mux.HandleFunc("POST /idp/{name}/backchannel-logout", receiver.Logout)
	mux.HandleFunc("POST /idp/{name}/events", receiver.Events)
	mux.HandleFunc("POST /idp/{name}/global-token-revocation", receiver.Revoke)
	partition := access.Partition{State: c, Freshness: c.Freshness()}
	localTokens := forward.LocalTokens{Serve: authServer.ServeLocalToken, MayBeginSoon: partition.MayBeginSoon}
	onLeader := forward.NewPages(peers, mux, inTurn(mux), provisioning.BodyLimit, users.Interrupted, localTokens)
	return pages{users: users, provisioning: provisioning, local: mux, onLeader: onLeader}
}
