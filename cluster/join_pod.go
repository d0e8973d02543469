package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/nodeid"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Pods is a platform, such as Kubernetes, that authenticates joining nodes to the cluster and the cluster to joining nodes.
type Pods interface {
	// Token returns the token that identifies this pod.
	Token() (crypto.Secret, error)
	// Review verifies a token, and returns its pod's name and the role with which that pod may join.
	Review(ctx context.Context, token crypto.Secret) (pod string, role raftfsm.NodeRole, err error)
	// Authority returns the published CA certificates in PEM. It is empty until a cluster has been created.
	Authority(context.Context) ([]byte, error)
	// Publish stores the CA certificates that pods should trust.
	Publish(ctx context.Context, authority []byte) error
}

// defaultPodVoters is the default of Config.PodVoters.
const defaultPodVoters = 3

func (js *joinService) reviewPod(ctx context.Context, token []byte) (pod string, role raftfsm.NodeRole, err error) {
	if js.pods == nil {
		return "", "", fmt.Errorf("%w: node %s does not accept pod tokens: start voters with --kubernetes, or use a join token", ErrRefused,
			js.id)
	}
	return js.pods.Review(ctx, crypto.NewSecret(token))
}

// podJoinToken verifies a pod's service account token and returns a join token record for it, so that pods use the same code as other
// joining nodes. If the node has joined before, this is the stored record. Otherwise it is a new record that is not stored yet and whose
// secret is discarded.
func (js *joinService) podJoinToken(ctx context.Context, in JoinRequest) (*raftfsm.JoinToken, error) {
	pod, role, err := js.reviewPod(ctx, in.PodToken)
	if err != nil {
		return nil, err
	}
	if nodeid.Name(in.Node) != pod {
		return nil, fmt.Errorf("%w: a pod joins under its own name: start it with --name %s", ErrRefused, pod)
	}
	view := js.Read()
	if view.PodBarred(pod) {
		return nil, fmt.Errorf("%w: pod %s is barred, because its node was removed as compromised: "+
			"delete its PVC with --wait=false, delete the pod, and run `sallyport admit pod %[2]s`", ErrRefused, pod)
	}
	for t := range view.JoinTokens() {
		if t.Admitted(in.Node) && t.Role == role {
			return t, nil
		}
	}
	terms := JoinTerms{Role: role, TTL: time.Minute, By: "pod " + pod}
	if s, ok := view.Settings(); ok && role == raftfsm.RoleEdge { // only edges are limited to regions: a voter has all keys anyway
		terms.Regions = s.PodRegions
	}
	_, t, err := js.makeJoinToken(terms)
	return t, err
}

// checkPodVoterLimit refuses a new voter if the cluster already has spec.podVoters voters or, if that is not set, as many as the argument
// most. A voter of the same name is not counted, since it will be replaced.
func checkPodVoterLimit(view raftfsm.View, id string, most int) error {
	voters := 0
	if s, ok := view.Settings(); ok && s.PodVoters != nil {
		most = *s.PodVoters
	}
	for m := range view.Nodes() {
		if !m.Removed() && m.Role == raftfsm.RoleVoter && nodeid.Name(m.ID) != nodeid.Name(id) {
			voters++
		}
	}
	if voters >= most {
		return fmt.Errorf("%w: the cluster has %d voters, and the limit for pods is %d: an owner can raise spec.podVoters of the Cluster",
			ErrRefused,
			voters, most)
	}
	return nil
}
