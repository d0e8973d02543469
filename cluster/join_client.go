package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/cluster/seeds"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/transport"
)

// JoinRequest is a node's request to become a member. The node proves that it has the join token by signing the fields that the method
// statement returns, with a key derived from the token.
type JoinRequest struct {
	TokenID   string `cbor:"1,keyasint"`
	Cluster   string `cbor:"2,keyasint"`
	Node      string `cbor:"3,keyasint"`
	Request   []byte `cbor:"4,keyasint"` // a certificate signing request (PKCS #10)
	WrapKey   []byte `cbor:"5,keyasint"` // the node's public HPKE key, with which its keyrings are encrypted
	Signature []byte `cbor:"6,keyasint"`
	Self      Self   `cbor:"7,keyasint"`
	Time      int64  `cbor:"8,keyasint"` // the joiner's clock, Unix milliseconds
	// PodToken is a Kubernetes service account token, sent instead of TokenID and Signature.
	PodToken []byte `cbor:"9,keyasint,omitempty"`
}

func (r JoinRequest) statement() crypto.JoinStatement {
	return crypto.JoinStatement{Cluster: r.Cluster, TokenID: r.TokenID, Node: r.Node, Request: r.Request, HPKEKey: r.WrapKey}
}

// JoinAnswer contains what a new member needs to start.
type JoinAnswer struct {
	Issued pki.Issued                 `cbor:"1,keyasint"`
	CA     []byte                     `cbor:"2,keyasint"` // all trusted CA certificates, in PEM
	Peers  map[string]directory.Entry `cbor:"3,keyasint"`
}

// roleRequest asks which role a token grants. The joining node needs the role for its certificate request.
type roleRequest struct {
	TokenID  string `cbor:"1,keyasint"`
	PodToken []byte `cbor:"2,keyasint,omitempty"`
}

const pathRole = "/role"

// JoinConfig configures Join.
type JoinConfig struct {
	DataDir   *DataDir
	KEK       *crypto.KEK
	Conn      net.PacketConn // the UDP socket for traffic with other nodes; Join leaves it open
	Self      Self
	Token     crypto.JoinToken
	Pods      Pods     // authenticates a node that has no Token; may be nil
	Addresses []string // addresses of existing members; see package seeds
	Logger    *slog.Logger
	// Patience is how long Join begins new attempts while the members may still be starting. With zero it makes one attempt.
	Patience time.Duration
}

// These wrappers ignore Close, because the node keeps using the socket after joining. noCloseUDPConn also exposes the methods of
// *net.UDPConn, which quic-go needs for its faster send and receive paths.
type (
	noCloseConn    struct{ net.PacketConn }
	noCloseUDPConn struct{ *net.UDPConn }
)

// Close implements net.PacketConn.
func (noCloseConn) Close() error { return nil }

// Close implements net.PacketConn.
func (noCloseUDPConn) Close() error { return nil }

func withoutClose(conn net.PacketConn) net.PacketConn {
	if udp, ok := conn.(*net.UDPConn); ok {
		return noCloseUDPConn{udp}
	}
	return noCloseConn{conn}
}

// Join makes this node a member of the cluster that issued the token. It stores the node's keys and certificates in the data directory,
// ready for Open. An interrupted Join can be repeated with the same token.
func Join(ctx context.Context, cfg JoinConfig) error {
	deadline := time.Now().Add(cfg.Patience)
	isFinal := func(err error) bool {
		unhandled, ok := errors.AsType[*unhandledJoinError](err)
		return !ok || !unhandled.mayBeStarting || !time.Now().Before(deadline)
	}
	return asJoiner(cfg, func(j *joiner) error { return j.keepTrying(ctx, j.join, isFinal) })
}

// keepTrying repeats an attempt until it succeeds or its error is final. It logs each new reason for waiting.
func (j *joiner) keepTrying(ctx context.Context, attempt func(context.Context) error, isFinal func(error) bool) error {
	backoff := retry.Backoff{Min: 500 * time.Millisecond, Max: 4 * time.Second}
	for said := ""; ; {
		err := attempt(ctx)
		if err == nil || isFinal(err) {
			return err
		}
		if err.Error() != said && ctx.Err() == nil {
			said = err.Error()
			j.Logger.Warn("this node waits to join its cluster", "reason", said)
		}
		if backoff.Wait(ctx) != nil {
			return fmt.Errorf("%w: %s", context.Cause(ctx), said)
		}
	}
}

// asJoiner runs f while this node listens for other nodes with a self-signed certificate, which marks it as having no cluster yet. If the
// node is already a member, asJoiner returns nil without running f.
func asJoiner(cfg JoinConfig, f func(*joiner) error) error {
	if cfg.DataDir.Cluster != "" {
		return nil // the node has already joined
	}
	own, err := pki.OpenIdentity(cfg.DataDir, cfg.KEK, true)
	if err != nil {
		return err
	}
	j := &joiner{JoinConfig: cfg, own: own}
	// Voters check that they can reach this node before they admit it.
	j.sock, err = transport.ListenPeers(transport.PeerConfig{
		Conn: withoutClose(cfg.Conn), Certificate: j.certificate, Logger: cfg.Logger,
		Verify: func(string, []*x509.Certificate) (string, error) {
			return "", errors.New("this node has not joined a cluster yet")
		},
		Resolve: func(string) (string, error) { return "", errors.New("this node has not joined a cluster yet") },
	})
	if err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	// Accept the join protocol, so that other joining nodes see the certificate instead of an ALPN error.
	j.sock.Handle(protocolJoin, http.NotFoundHandler(), true)
	served := make(chan error, 1)
	task.Go(func() { served <- task.Run(j.sock.Serve) })
	defer func() {
		_ = j.sock.Close()
		<-served
	}()
	return f(j)
}

type joiner struct {
	JoinConfig
	own  *pki.NodeIdentity
	sock *transport.PeerSocket
}

// noCluster is the cluster id in the certificate of a node that has not joined yet.
const noCluster = "joining"

// certificate returns the self-signed certificate that the joining node presents when other nodes test whether they can reach it.
func (j *joiner) certificate() (*tls.Certificate, error) {
	return j.own.Key.SelfSigned(crypto.Identity{Cluster: noCluster, Node: j.DataDir.Node, Role: "edge"}, time.Now())
}

// join tries each address until a member admits or refuses the node. It moves on from a member that cannot reach the leader. Repeating the
// request is safe.
func (j *joiner) join(ctx context.Context) error {
	means, err := j.credentials(ctx)
	if err != nil {
		return err
	}
	unhandled := &unhandledJoinError{}
	retryable := []error{errUnreachable, errUntrusted, ErrNoLeader, ErrNotLeader, ErrUnknownOutcome}
	addresses, err := seeds.Resolve(ctx, net.DefaultResolver, j.Addresses)
	if err != nil {
		unhandled.add(err)
	}
	for _, address := range addresses {
		answer, cluster, err := j.ask(ctx, address, means)
		switch {
		case err == nil:
			return j.store(cluster, answer)
		case ctx.Err() == nil && slices.ContainsFunc(retryable, func(target error) bool { return errors.Is(err, target) }):
			unhandled.add(err)
		default:
			return err
		}
	}
	return unhandled
}

var (
	errUnreachable = errors.New("cannot be reached")
	errUntrusted   = errors.New("is not trusted")
)

// unhandledJoinError says why no address has admitted or refused the node.
type unhandledJoinError struct {
	failures      []string
	mayBeStarting bool // false if every address has shown a wrong certificate, which waiting does not change
}

func (e *unhandledJoinError) add(err error) {
	e.failures = append(e.failures, err.Error())
	e.mayBeStarting = e.mayBeStarting || !errors.Is(err, errUntrusted)
}

// Error implements error.
func (e *unhandledJoinError) Error() string {
	return "no member of the cluster could handle the join request: " + strings.Join(e.failures, "; ")
}

// joinCredentials authenticate both sides of a join. verify checks that a member's certificate chain belongs to the intended cluster.
// podToken authenticates this node if it has no join token.
type joinCredentials struct {
	verify   func([]*x509.Certificate) error
	podToken crypto.Secret
}

func (j *joiner) credentials(ctx context.Context) (m joinCredentials, err error) {
	if j.Token.ID != "" || j.Pods == nil {
		pin := j.Token.Pin
		m.verify = func(chain []*x509.Certificate) error {
			_, err := crypto.VerifyPin(chain, pin)
			return err
		}
		return m, nil
	}
	authority, err := j.Pods.Authority(ctx)
	if err != nil {
		return m, err
	}
	if len(authority) == 0 {
		return m, errors.New("no cluster has published its CA certificate yet")
	}
	trust, err := crypto.NewTrust(authority)
	if err != nil {
		return m, fmt.Errorf("read the published CA certificate: %w", err)
	}
	m.verify = func(chain []*x509.Certificate) error {
		id, err := trust.VerifyNode(chain, time.Now())
		if err == nil && id.Role != crypto.RoleVoter { // an edge that received the pod's token could use it to join as a voter
			return fmt.Errorf("node %s is not a voter; join at the address of one", id.Node)
		}
		return err
	}
	m.podToken, err = j.Pods.Token()
	return m, err
}

func (j *joiner) ask(ctx context.Context, address string, means joinCredentials) (answer JoinAnswer, cluster string, err error) {
	var found atomic.Pointer[string] // the cluster id that the member presented; atomic, because a handshake may outlast this function
	var distrust atomic.Pointer[error]
	pin := func(chain []*x509.Certificate) error {
		if id, _ := crypto.IdentityOf(chain[0]); id.Cluster == noCluster {
			return errors.New("that node has no cluster yet")
		}
		if err := means.verify(chain); err != nil {
			distrust.Store(&err)
			return err
		}
		id, err := crypto.IdentityOf(chain[0])
		found.Store(&id.Cluster)
		return err
	}
	failed := func(err error) error {
		if answered := new(rpc.Error); errors.As(err, &answered) {
			return fmt.Errorf("join through %s: %w", address, err)
		}
		if reason := distrust.Load(); reason != nil {
			return fmt.Errorf("the node at %s %w: %w", address, errUntrusted, *reason)
		}
		return fmt.Errorf("the member at %s %w: %w", address, errUnreachable, cmp.Or(errors.Unwrap(err), err))
	}
	client := j.sock.ClientTo(protocolJoin, address, pin, false)
	defer client.CloseIdleConnections()
	role, err := ask[string](ctx, client, "member", pathRole, roleRequest{TokenID: j.Token.ID, PodToken: means.podToken.Expose()})
	if err != nil {
		return answer, "", failed(err)
	}
	cluster = *found.Load()
	in := JoinRequest{
		TokenID: j.Token.ID, Cluster: cluster, Node: j.DataDir.Node, WrapKey: j.own.Wrap.Public(), Self: j.Self, Time: time.Now().UnixMilli(),
	}
	in.Request, err = j.own.Key.Request(crypto.Identity{Cluster: cluster, Node: in.Node, Role: role})
	if err != nil {
		return answer, "", err
	}
	if !means.podToken.Empty() {
		in.PodToken = means.podToken.Expose()
	} else {
		in.Signature, err = j.Token.Sign(in.statement())
		if err != nil {
			return answer, "", err
		}
	}
	if answer, err = ask[JoinAnswer](ctx, client, "member", pathJoin, in); err != nil {
		return answer, "", failed(err)
	}
	return answer, cluster, nil
}

// store saves the certificates and the list of peers. It marks the data directory as joined last, so that an interrupted join is repeated.
func (j *joiner) store(cluster string, answer JoinAnswer) error {
	if err := j.own.Install(answer.Issued); err != nil {
		return err
	}
	d, err := directory.Open(j.DataDir, j.Logger)
	if err != nil {
		return err
	}
	if err := d.Merge(directory.Contents{Cluster: cluster, CA: string(answer.CA), Nodes: answer.Peers}); err != nil {
		return fmt.Errorf("store the cluster's response to the join request: %w", err)
	}
	if err := d.Save(); err != nil {
		return err
	}
	return j.DataDir.Joined(cluster)
}
