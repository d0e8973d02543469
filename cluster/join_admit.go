package cluster

import (
	"context"
	"crypto/ecdsa"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/nodeid"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// joinService issues join tokens and admits the nodes that present them.
type joinService struct {
	*replica
	leadership    *leadership
	peerNet       *peerNet
	writer        *writer
	forwarder     *forwarder
	liveness      *liveness
	membership    *membership
	readIndexer   *readIndexer
	issuer        *issuer
	pods          Pods
	podVoters     int
	podSharedName string
	hosts         []string // the names in the certificate of this node

	turn    chan struct{} // a mutex that can be waited for with a context; locked while a node is being added
	repeats *rpc.Limiter  // limits how often a member repeats its join
}

const (
	// maxJoinSkew is how far a joining node's clock may be off. Beyond it, one side would see the other's certificate as not yet valid.
	maxJoinSkew  = 5 * time.Minute
	probeTimeout = 5 * time.Second
	maxNodeID    = 63
	// maxJoinMessage limits the bytes in a request from a joining node, which is not authenticated yet. A real request has only a few keys
	// and names.
	maxJoinMessage = 64 << 10
)

func (js *joinService) handleRole(ctx context.Context, _ Peer, in roleRequest) (string, error) {
	if len(in.PodToken) > 0 {
		_, role, err := js.reviewPod(ctx, in.PodToken)
		return string(role), err
	}
	return js.tokenRole(ctx, in.TokenID)
}

func (js *joinService) handleJoin(ctx context.Context, _ Peer, in JoinRequest) (JoinAnswer, error) {
	return js.admitNode(ctx, in)
}

var errUnknownToken = errors.New("this cluster has no such join token: " +
	"it was mistyped, expired long ago, or is for another cluster; create one with `sallyport node token create`")

// tokenRole returns the role that a join token grants. The token's id is not secret.
func (js *joinService) tokenRole(ctx context.Context, id string) (string, error) {
	t, ok := js.Read().JoinToken(id)
	if !ok {
		// The token may be so new that it has not reached this replica yet.
		if err := js.readIndexer.prove(ctx); err != nil {
			return "", fmt.Errorf("%w: this member does not know the join token and cannot check with the leader: %w", ErrNoLeader, err)
		}
		t, ok = js.Read().JoinToken(id)
	}
	if !ok {
		return "", errUnknownToken
	}
	return string(t.Role), nil
}

// admitNode verifies a join request and adds the node to the cluster. A node that is not the leader forwards the request.
func (js *joinService) admitNode(ctx context.Context, in JoinRequest) (JoinAnswer, error) {
	if !js.leadership.Leads() {
		leader, err := js.leadership.otherLeader()
		if err != nil {
			return JoinAnswer{}, err
		}
		out, err := askLeader[JoinAnswer](ctx, js.forwarder, leader, pathJoin, in)
		if answered := new(rpc.Error); err != nil && !errors.As(err, &answered) {
			err = fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
		}
		return out, err
	}
	t, err := js.authenticateJoin(ctx, in)
	if err != nil {
		return JoinAnswer{}, err
	}
	view := js.Read()
	key, err := checkJoin(view, t, in)
	if err != nil {
		return JoinAnswer{}, err
	}
	if _, isMember := view.Node(in.Node); isMember {
		if err := js.repeats.Wait(ctx, in.Node); err != nil {
			return JoinAnswer{}, err
		}
	}
	hash, err := pki.PublicKeyHash(key)
	if err != nil {
		return JoinAnswer{}, err
	}
	if err := js.checkReachable(ctx, in.Self.ClusterAddr, hash); err != nil {
		return JoinAnswer{}, err
	}
	ca, c, err := js.issuer.openCA()
	if err != nil {
		return JoinAnswer{}, err
	}
	self := in.Self
	if old, known := view.Node(in.Node); known {
		self = trustedSelf(view, old, self) // a repeated join cannot change the URL or region that was admitted
	}
	m := raftfsm.Node{ID: in.Node, Role: t.Role, Region: in.Self.Region, KeyHash: hash, WrapKey: in.WrapKey}
	if len(in.PodToken) > 0 {
		m.Pod = nodeid.Name(m.ID)
	} else {
		m.JoinToken = t.ID
	}
	issued, err := issueCertificates(ca, c, &m, self, key, nil, js.state.Applied())
	if err != nil {
		return JoinAnswer{}, err
	}
	if err := js.addMember(ctx, t, m); err != nil {
		return JoinAnswer{}, explainJoinError(err, in)
	}
	js.log.Info("a node was admitted", "node", m.ID, "role", m.Role, "region", m.Region, "address", m.ClusterAddr)
	js.membership.reconcileSoon()
	out := JoinAnswer{Issued: issued, CA: c.Trusted(), Peers: map[string]directory.Entry{}}
	for p := range js.Read().Nodes() {
		if p.Role == raftfsm.RoleVoter || p.ID == m.ID { // list only the voters and the new node: all edges might not fit in a message
			out.Peers[p.ID] = directory.EntryOf(p)
		}
	}
	return out, nil
}

// addMember records the new member m. If a dead member has the same name, addMember removes that member first. Joins run one at a
// time, or two of them could both pass the checks on names and on the number of voters.
func (js *joinService) addMember(ctx context.Context, t *raftfsm.JoinToken, m raftfsm.Node) error {
	select {
	case js.turn <- struct{}{}:
		defer func() { <-js.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// Finish the write even if the client disconnects, so that the next join never runs its checks while this one is in flight.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), peerTimeout)
	defer cancel()
	ofPod := t.CreateIndex == 0 // a token without a log index was never stored: podJoinToken made it for a Kubernetes pod
	if ofPod && m.Role == raftfsm.RoleVoter {
		if err := checkPodVoterLimit(js.Read(), m.ID, js.podVoters); err != nil {
			return err
		}
	}
	old, err := js.predecessor(m.ID, t)
	if err != nil {
		return err
	}
	if err := js.checkName(&m, t, old); err != nil {
		return err
	}
	if old != nil {
		// Removing the old member cannot be undone, so first check the join token again. It may have expired, or another node may have used it,
		// while this request waited for the lock.
		if now, ok := js.Read().JoinToken(t.ID); ok && now.UsedUp() {
			return raftfsm.ErrUsed
		} else if ok && time.Now().UnixMilli() >= now.ExpireTime {
			return raftfsm.ErrExpired
		}
		if _, err := js.membership.RemoveNode(ctx, Removal{ID: old.ID, By: "replaced by node " + m.ID}); err != nil {
			return err
		}
	}
	if ofPod {
		if _, err := js.writer.Apply(ctx, &raftfsm.PutJoinToken{Time: time.Now().UnixMilli(), Token: *t}); err != nil {
			return err
		}
	}
	return js.commitJoin(ctx, t.ID, m)
}

// checkName refuses an edge whose URL would get it a certificate for a name that is not its own, and records in m whether an owner has
// allowed the name. An edge's URL never changes afterwards. replaced is the dead member whose place m takes, or nil.
func (js *joinService) checkName(m *raftfsm.Node, t *raftfsm.JoinToken, replaced *raftfsm.Node) error {
	view := js.Read()
	if m.Role == raftfsm.RoleVoter {
		return nil
	}
	if member, ok := view.Node(m.ID); ok {
		if member.URL != m.URL { // a concurrent request has admitted the node since its certificate was prepared
			return raftfsm.ErrExists
		}
		return nil
	}
	shared, allow := t.SharedName, "an owner can allow a shared name with `sallyport node token create --shared-name`"
	if m.Pod != "" {
		shared, allow = pki.CanonicalHost(js.podSharedName), "start the voters with --pod-shared-name"
	}
	m.SharesName = shared != "" && shared == pki.HostOf(m.URL)
	name := pki.EdgeName{Node: m, VoterHosts: js.hosts}
	if replaced != nil {
		name.Replaces = replaced.ID
	}
	if err := name.Check(view); err != nil {
		return fmt.Errorf("%w: %w, and an edge must not be able to pose as another: give it a name of its own with --advertise, or %s",
			ErrRefused, err, allow)
	}
	return nil
}

// commitJoin uses up the join token and stores the node's record and its copies of the keyrings, all in one Raft write. It retries if
// a keyring changes meanwhile.
func (js *joinService) commitJoin(ctx context.Context, tokenID string, m raftfsm.Node) error {
	return retryConflicts(func() (err error) {
		view := js.Read()
		command := &raftfsm.AdmitNode{Time: time.Now().UnixMilli(), TokenID: tokenID, Node: m, ReadIndex: view.Index(), Large: true}
		command.Wrapped, command.New, err = js.keys.WrapFor(view, &m)
		if err != nil {
			return err
		}
		_, err = js.writer.Apply(ctx, command)
		return err
	})
}

// checkJoin verifies that the join token permits the request, and returns the node's public key.
func checkJoin(view raftfsm.View, t *raftfsm.JoinToken, in JoinRequest) (*ecdsa.PublicKey, error) {
	now := time.Now()
	if skew := time.UnixMilli(in.Time).Sub(now); skew.Abs() > maxJoinSkew {
		return nil, fmt.Errorf(
			"%w: the clock of the joining node differs from the leader's by %s: correct it (NTP), then join again", ErrRefused,
			skew.Round(time.Second),
		)
	}
	old, known := view.Node(in.Node)
	again := t.Admitted(in.Node) && known && !old.Removed()
	switch {
	case t.UsedUp() && !again:
		return nil, explainJoinError(raftfsm.ErrUsed, in)
	case !again && now.UnixMilli() >= t.ExpireTime:
		return nil, explainJoinError(raftfsm.ErrExpired, in)
	case known && !again:
		return nil, explainJoinError(raftfsm.ErrExists, in)
	case !regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9-]*$`).MatchString(in.Node) || len(in.Node) > maxNodeID:
		return nil, fmt.Errorf("%w: %q is not a valid node id: use up to 63 letters, digits and hyphens", ErrRefused, in.Node)
	case len(t.Regions) > 0 && !slices.Contains(t.Regions, in.Self.Region):
		return nil, fmt.Errorf(
			"%w: the join token is for the region %s, not %s", ErrRefused, strings.Join(t.Regions, " or "), in.Self.Region,
		)
	case in.Self.Level < minLevel(view, t.Role):
		return nil, fmt.Errorf("%w: the joining node, of version %s, supports only older formats than this cluster uses: "+
			"upgrade it, or remove its setting compatible-with", ErrRefused, in.Self.Version)
	}
	if err := in.Self.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	id, key, err := crypto.ParseRequest(in.Request)
	if err != nil {
		return nil, err
	}
	if id.Node != in.Node || id.Role != string(t.Role) || id.Cluster != in.Cluster {
		return nil, fmt.Errorf(
			"%w: the certificate request is for %s as %s, but the join token is for %s as %s", ErrRefused, id.Node, id.Role, in.Node, t.Role,
		)
	}
	return key, nil
}

func explainJoinError(err error, in JoinRequest) error {
	switch {
	case errors.Is(err, raftfsm.ErrUsed):
		return fmt.Errorf("%w by another node: a token admits one node, or the number given with --uses: "+
			"create another with `sallyport node token create`", err)
	case errors.Is(err, raftfsm.ErrExpired):
		return fmt.Errorf("%w, was deleted, or was revoked with its creator: create another with `sallyport node token create`", err)
	case errors.Is(err, raftfsm.ErrExists):
		return fmt.Errorf("%w: the id %s is taken, and ids are never reused: give another --id, or use --name to replace the node", err, in.Node)
	}
	return err
}

// checkReachable asks every live voter to connect to the joining node's advertised address, so that a wrong address fails the join instead
// of causing trouble later.
func (js *joinService) checkReachable(ctx context.Context, addr string, key [32]byte) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	in := probeRequest{Addr: addr, Key: key}
	voters := append(js.dir.OtherVoters(), js.id)
	failures := make([]error, len(voters))
	var asking task.WaitGroup
	for i, v := range voters {
		asking.Go(func() {
			if v == js.id {
				failures[i] = js.peerNet.probe(ctx, in)
				return
			}
			if age, ok := js.reports.age(v); !ok || age > js.liveness.liveFor() {
				return
			}
			if text, err := ask[string](ctx, js.peerNet.peer, v, pathProbe, in); err == nil && text != "" {
				failures[i] = errors.New(text)
			}
		})
	}
	asking.Wait()
	var unreached []string
	for i, err := range failures {
		if err != nil {
			unreached = append(unreached, fmt.Sprintf("%s (%v)", voters[i], err))
		}
	}
	if len(unreached) == 0 {
		return nil
	}
	return fmt.Errorf("%w: the joining node cannot be reached at %s from %s: "+
		"give an address that other nodes can reach with --cluster-advertise, and open that UDP port",
		ErrRefused, addr, strings.Join(unreached, ", "))
}

// predecessor returns the existing member that the joining node id would replace because both have the same name, or nil if there is none.
// It fails if that member may still be alive, or if the join token t does not cover its role and region.
func (js *joinService) predecessor(id string, t *raftfsm.JoinToken) (*raftfsm.Node, error) {
	for m := range js.Read().Nodes() {
		switch {
		case m.Removed() || m.ID == id || nodeid.Name(m.ID) != nodeid.Name(id):
			continue
		case m.Role != t.Role || (len(t.Regions) > 0 && !slices.Contains(t.Regions, m.Region)):
			return nil, fmt.Errorf("%w: node %s has this name, as %s in %s, which the join token does not cover: "+
				"remove that node, or give another --name",
				ErrRefused, m.ID, m.Role, m.Region)
		case js.liveness.silence(m.ID) < js.fresh.Bound():
			return nil, fmt.Errorf("%w: node %s has this name and may be alive: it is replaced once it has been silent for %s", ErrRefused, m.ID,
				js.fresh.Bound())
		}
		return m, nil
	}
	return nil, nil
}
