package forward

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/node/admin"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Headers of the admin API.
const (
	headerRequest = "Sallyport-Request-Id" // an idempotency key, which makes a write safe to retry
	headerIndex   = "Sallyport-Index"      // the Raft log index that the response reflects
)

const (
	leaderRetryDelay = 20 * time.Millisecond // between a write's attempts to find the new leader
	readTimeout      = 10 * time.Second      // how long a read waits for the local replica to catch up
)

// Admin routes each admin API request to the node that must serve it. Reads use the local replica, and most writes go to the leader.
type Admin struct {
	*Peers
	api        http.Handler
	listNodes  http.HandlerFunc
	stopping   context.Context // ends at EndStreams
	endStreams context.CancelFunc
}

// NewAdmin returns an Admin for this node's admin API and its public list of nodes. It also registers the routes for requests that other
// nodes forward, so it must be called before the cluster starts.
func NewAdmin(p *Peers, adminAPI http.Handler, listNodes http.HandlerFunc) *Admin {
	a := &Admin{Peers: p, api: confineReadDeadline(adminAPI), listNodes: listNodes}
	a.stopping, a.endStreams = context.WithCancel(context.Background())
	// These have no rate, because each request needs an admin token, and may be a revocation or a repair.
	p.cluster.Handle(rpc.ForMembers("/v1/", wire.MaxChangeBytes, rpc.Unlimited()), http.HandlerFunc(a.serveForwarded))
	p.cluster.Handle(rpc.ForMembers("POST "+wire.PathRestore, 2*backup.MaxBytes, rpc.Unlimited()), http.HandlerFunc(a.serveForwarded))
	for _, path := range []string{
		wire.PathAudit, wire.PathUsage, wire.PathUsageExport, wire.PathMatrix, wire.PathReach, wire.PathRevocationProgress,
	} {
		p.cluster.Handle(rpc.ForMembers("GET "+path, 0, rpc.Unlimited()), http.HandlerFunc(a.serve))
	}
	return a
}

// Route registers the admin API for clients.
func (a *Admin) Route(mux *http.ServeMux) {
	mux.HandleFunc("/v1/", a.serve)
	mux.HandleFunc(wire.PathRestore, a.serveRestore)
	mux.HandleFunc("GET "+wire.PathRevocationProgress, a.serveRevocationProgress)
	mux.HandleFunc("GET "+wire.PathAudit, a.untilStopping(a.serveAudit))
	mux.HandleFunc("GET "+wire.PathUsage, a.serveAudit)
	mux.HandleFunc("GET "+wire.PathUsageExport, a.serveAudit)
	mux.HandleFunc("GET "+wire.PathMatrix, a.serveAudit)
	mux.HandleFunc("GET "+wire.PathReach, a.serveReach)
	mux.HandleFunc("GET "+wire.PathNodes, a.listNodes)
}

func (a *Admin) serve(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method == http.MethodGet || r.Method == http.MethodHead:
		a.read(w, r)
	case a.isServedHere(r):
		a.write(w, r)
	default:
		a.forwardWrite(w, r)
	}
}

// isServedHere reports whether a write needs no leader: it concerns this node itself, or it is a revocation, which any voter accepts.
func (a *Admin) isServedHere(r *http.Request) bool {
	switch r.URL.Path {
	case wire.PathLeave, wire.PathPolicyCheck, wire.PathRestore, wire.PathRewrap:
		return true
	case wire.PathRevocations:
		return a.IsVoter()
	}
	return false
}

// read serves a request from the local replica. It first waits for the index in min_index or, with consistency=linearizable, for every
// write that was acknowledged before the request.
func (a *Admin) read(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	minIndex, consistency := query.Get("min_index"), query.Get("consistency")
	query.Del("min_index")
	query.Del("consistency")
	index := uint64(0)
	ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
	defer cancel()
	var err error
	switch {
	case consistency != "" && consistency != "linearizable":
		WriteProblem(w, http.StatusBadRequest, "the only value of consistency is linearizable: omit it to read this node's replica")
		return
	case consistency != "":
		index, err = a.cluster.AwaitReadIndex(ctx)
	case minIndex != "":
		if index, err = strconv.ParseUint(minIndex, 10, 64); err != nil {
			WriteProblem(w, http.StatusBadRequest, "min_index is a number: use the "+headerIndex+" header of an earlier response")
			return
		}
	}
	if err == nil {
		err = a.cluster.State().WaitApplied(ctx, index)
	}
	if err != nil {
		WriteProblem(
			w, http.StatusServiceUnavailable,
			fmt.Sprintf("this node's replica has not caught up yet (%v): repeat the request, or ask another node", err),
		)
		return
	}
	w.Header().Set(headerIndex, strconv.FormatUint(a.cluster.State().Applied(), 10))
	next := r.Clone(r.Context())
	next.URL.RawQuery = query.Encode()
	a.api.ServeHTTP(w, next)
}

// write executes a write on this node. The request id is bound to the caller's token, so that a caller never gets the stored result of
// another caller's write.
func (a *Admin) write(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	if id := r.Header.Get(headerRequest); id != "" {
		if len(id) > 256 {
			WriteProblem(w, http.StatusBadRequest, headerRequest+" must have at most 256 characters")
			return
		}
		ctx = cluster.WithRequest(ctx, strings.Join([]string{r.Header.Get("Authorization"), r.Method, r.URL.Path, id}, "\x00"))
	}
	a.api.ServeHTTP(&indexWriter{ResponseWriter: w, index: a.cluster.State().Applied}, r.WithContext(ctx))
}

// indexWriter sets headerIndex at the moment when the response header is written.
type indexWriter struct {
	http.ResponseWriter
	index func() uint64
	wrote bool
}

// WriteHeader implements http.ResponseWriter.
func (w *indexWriter) WriteHeader(status int) {
	if !w.wrote {
		w.wrote = true
		w.Header().Set(headerIndex, strconv.FormatUint(w.index(), 10))
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *indexWriter) Write(p []byte) (int, error) {
	if !w.wrote {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap supports http.ResponseController.
func (w *indexWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// leaderWriter discards a response that reports lost leadership. The write has not started then, and can go to the next leader.
type leaderWriter struct {
	http.ResponseWriter
	notLeader bool
}

// WriteHeader implements http.ResponseWriter.
func (w *leaderWriter) WriteHeader(status int) {
	w.notLeader = w.Header().Get(wire.HeaderNotLeader) != ""
	if !w.notLeader {
		w.ResponseWriter.WriteHeader(status)
	}
}

// Write implements http.ResponseWriter.
func (w *leaderWriter) Write(p []byte) (int, error) {
	if w.notLeader {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap supports http.ResponseController.
func (w *leaderWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// writeAsLeader executes a write that needs the leader. It returns false, without responding, if this node has lost leadership.
func (a *Admin) writeAsLeader(w http.ResponseWriter, r *http.Request) bool {
	out := &leaderWriter{ResponseWriter: w}
	a.write(out, r)
	if out.notLeader {
		clear(w.Header())
	}
	return !out.notLeader
}

// forwardWrite executes a write on the leader, which may be this node. The leader authenticates the caller again. An edge forwards
// revocations to any voter.
func (a *Admin) forwardWrite(w http.ResponseWriter, r *http.Request) {
	limit := admin.BodyLimit(r, a.cluster.Read())
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if err != nil {
		WriteProblem(w, http.StatusRequestEntityTooLarge,
			fmt.Sprintf("the request could not be read, or has more than %d bytes", limit))
		return
	}
	header := copyHeaders(r.Header, "Authorization", "Content-Type", "Accept", "If-Match", "If-None-Match", headerRequest, wire.HeaderByHand)
	if header.Get(headerRequest) == "" {
		header.Set(headerRequest, rand.Text())
	}
	header.Set(HeaderForwarded, a.node)
	header.Set(HeaderClient, r.RemoteAddr)
	setLocalUser(r.Context(), header)
	send := a.cluster.Forward
	switch r.URL.Path {
	case wire.PathRevocations:
		send = a.cluster.ForwardToVoter
	case wire.PathTransfer: // a retry would reach the new leader and transfer leadership again
		send = a.cluster.ForwardOnce
	}
	resp, err := send(r.Context(), r.Method, r.URL.RequestURI(), header, body)
	for timeout := time.After(cluster.ForwardTimeout); errors.Is(err, cluster.ErrLeadsNow); {
		here := r.Clone(r.Context())
		here.Body, here.Header = io.NopCloser(bytes.NewReader(body)), header.Clone()
		if a.writeAsLeader(w, here) {
			return
		}
		select {
		case <-time.After(leaderRetryDelay):
			resp, err = send(r.Context(), r.Method, r.URL.RequestURI(), header, body)
		case <-timeout:
			err = cluster.ErrNoLeader
		case <-r.Context().Done():
			err = r.Context().Err()
		}
	}
	if err != nil {
		WriteProblem(
			w, http.StatusServiceUnavailable,
			fmt.Sprintf("the write was not confirmed, and may or may not take effect: %v; repeat it with the same %s", err, headerRequest),
		)
		return
	}
	defer resp.Body.Close()
	if _, local := wire.LocalOf(r.Context()); local && resp.StatusCode == http.StatusUnauthorized {
		WriteProblem(w, resp.StatusCode, "the leader's version does not accept commands without a token: upgrade it, or use an admin token")
		return
	}
	relay(w, resp)
}

// serveForwarded serves the requests that other nodes forward: writes, and the query for the node to which a restore must be sent.
func (a *Admin) serveForwarded(w http.ResponseWriter, r *http.Request) {
	r = a.withForwardedLocalUser(r)
	r.RemoteAddr = r.Header.Get(HeaderClient)
	switch {
	case (r.Method == http.MethodGet && r.URL.Path != wire.PathRestore) || r.URL.Path == wire.PathLeave:
		WriteProblem(w, http.StatusNotFound, "this request cannot be forwarded between nodes: send it to the node itself")
	case r.URL.Path == wire.PathRevocations && a.isServedHere(r):
		a.write(w, r)
	case !a.cluster.Leads() || !a.writeAsLeader(w, r):
		WriteProblem(w, http.StatusMisdirectedRequest, "the leader has changed, and nothing was done: repeat the request")
	}
}

// serveRestore streams a restore to the leader, whose own URL the caller may be unable to reach. Unlike other writes it is not retried,
// because an archive is too large to buffer.
func (a *Admin) serveRestore(w http.ResponseWriter, r *http.Request) {
	leader := a.cluster.Leader()
	if leader == "" || leader == a.node {
		a.serve(w, r)
		return
	}
	problem := "the leader did not respond: repeat the request"
	if r.Method == http.MethodPost && r.URL.Query().Get("dryRun") != "true" {
		problem = "the leader did not respond, so the restore may or may not have happened: check the cluster's resources"
	}
	a.Proxy(leader, problem).ServeHTTP(w, r)
}

// serveAudit serves audit and usage queries on a voter. An edge may not read other nodes' audit logs, so it forwards the query.
func (a *Admin) serveAudit(w http.ResponseWriter, r *http.Request) {
	if a.IsVoter() {
		a.serve(w, r)
		return
	}
	for _, m := range a.cluster.Members() {
		if m.Voter && m.Healthy() {
			a.Proxy(m.Record.ID, "the voter that was asked for the audit log did not respond: repeat the request").ServeHTTP(w, r)
			return
		}
	}
	WriteProblem(w, http.StatusServiceUnavailable, "no voter can be reached, and only voters read the cluster's audit logs: try again later")
}

// serveReach lets a voter list who can use what, because only voters may ask the nodes for users' last calls. Without a healthy voter,
// an edge answers itself, and the list says which calls it lacks.
func (a *Admin) serveReach(w http.ResponseWriter, r *http.Request) {
	for _, m := range a.cluster.Members() {
		if !a.IsVoter() && m.Voter && m.Healthy() {
			a.Proxy(m.Record.ID, "the voter that was asked for the list did not respond: repeat the request").ServeHTTP(w, r)
			return
		}
	}
	a.serve(w, r)
}

// serveRevocationProgress forwards a query about a revocation to the voter that accepted it. It never forwards to an edge, because a
// crafted link could otherwise send an admin token there.
func (a *Admin) serveRevocationProgress(w http.ResponseWriter, r *http.Request) {
	m, ok := a.cluster.Read().Node(r.URL.Query().Get("origin"))
	if !ok || m.ID == a.node || m.Removed() || m.Role != raftfsm.RoleVoter {
		a.serve(w, r)
		return
	}
	a.Proxy(m.ID, "the voter that accepted the revocation did not respond: revoke again to have every node confirm").ServeHTTP(w, r)
}
