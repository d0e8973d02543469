package demo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/freeport"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/server"
)

// regions are the labels of the demo's nodes, which all run on this machine.
var regions = [...]string{"eu-west", "eu-north", "us-east"}

// member is one node of the demo's cluster.
type member struct {
	name string
	cfg  config.Node
	*server.Node
}

func (s *environment) newMember(i int) *member {
	m := &member{name: fmt.Sprintf("node-%d", i+1), cfg: config.Default()}
	m.cfg.ID = m.name
	m.cfg.Region = regions[i]
	m.cfg.DataDir = filepath.Join(s.dir, m.name)
	if i == 0 {
		m.cfg.DataDir, m.cfg.Bootstrap = filepath.Join(s.dir, nodeDir), true
	}
	m.cfg.Listen = s.reusableAddress()
	m.cfg.ClusterListen = s.reusableAddress()
	m.cfg.GossipListen = "127.0.0.1:0"
	m.cfg.OpsListen = ""
	return m
}

// reusableAddress returns a free loopback address that a killed node can bind again.
func (s *environment) reusableAddress() string {
	port, err := freeport.Reserve()
	if err != nil {
		return "127.0.0.1:0" // the system may still find one
	}
	s.addCleanup(port.Release)
	return port.Addr
}

// first returns the node that agents call and that the printed commands refer to.
func (s *environment) first() *server.Node { return s.nodes[0].Node }

func (s *environment) startFirst(ctx context.Context) (err error) {
	m := s.newMember(0)
	m.Node, err = server.Start(ctx, m.cfg, s.version, slog.Default())
	if err != nil {
		return fmt.Errorf("start the first node: %w", err)
	}
	s.nodes = []*member{m}
	s.addCleanup(s.stopNodes)
	return nil
}

// startOthers joins two more nodes, and waits until all three are voters.
func (s *environment) startOthers(ctx context.Context) error {
	joined := make([]*member, len(regions)-1)
	failed := make([]error, len(joined))
	var joining sync.WaitGroup
	for i := range joined {
		joined[i] = s.newMember(i + 1)
		joining.Go(func() { failed[i] = s.join(ctx, joined[i]) })
	}
	joining.Wait()
	for _, m := range joined {
		if m.Node != nil {
			s.nodes = append(s.nodes, m)
		}
	}
	if err := errors.Join(failed...); err != nil {
		return err
	}
	return s.await(ctx, s.admin, "every node is a voter", func(members []*wire.Member) bool {
		votes := 0
		for _, m := range members {
			if m.Voter {
				votes++
			}
		}
		return votes == len(regions)
	})
}

func (s *environment) join(ctx context.Context, m *member) error {
	issued, err := s.admin.CreateJoinToken(ctx, wire.JoinTokenRequest{Role: "voter"})
	if err != nil {
		return fmt.Errorf("create a join token for %s: %w", m.name, err)
	}
	token, err := crypto.ParseJoinToken(issued.Text)
	if err != nil {
		return err
	}
	m.Node, err = server.Join(ctx, m.cfg, token, []string{s.first().ClusterAddr()}, s.version, slog.Default())
	if err != nil {
		return fmt.Errorf("start %s: %w", m.name, err)
	}
	return nil
}

// await polls a node's member list until is returns true.
func (s *environment) await(ctx context.Context, node *client.Client, what string, is func([]*wire.Member) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, waitTimeout, fmt.Errorf("timed out after %s waiting until %s", waitTimeout, what))
	defer cancel()
	var err error
	for range retry.Poll(ctx, 20*time.Millisecond) {
		var members []*wire.Member
		if members, err = node.Members(ctx); err == nil && is(members) {
			return nil
		}
	}
	return errors.Join(context.Cause(ctx), err)
}

// stopNodes shuts all nodes down concurrently.
func (s *environment) stopNodes() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	failed := make([]error, len(s.nodes))
	var stopping sync.WaitGroup
	for i, m := range s.nodes {
		stopping.Go(func() {
			if err := m.Shutdown(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
				failed[i] = fmt.Errorf("stop %s: %w", m.name, err)
			}
		})
	}
	stopping.Wait()
	return errors.Join(failed...)
}

// nodeRef holds a node's name and URL.
type nodeRef struct{ name, url string }

// KillLeader stops the leader abruptly, and returns it and a surviving node.
func (s *environment) KillLeader(ctx context.Context) (lost, left nodeRef, err error) {
	members, err := s.admin.Members(ctx)
	if err != nil {
		return lost, left, fmt.Errorf("find the leader: %w", err)
	}
	for i, node := range s.nodes {
		for _, m := range members {
			switch {
			case node.name != m.ID:
			case m.Leader:
				s.killed, lost = i, nodeRef{node.name, node.URL()}
			case left.name == "":
				left = nodeRef{node.name, node.URL()}
			}
		}
	}
	if lost.name == "" || left.name == "" {
		return lost, left, errors.New("find the leader: the cluster has none")
	}
	return lost, left, s.nodes[s.killed].Kill()
}

// NewLeader makes a write through the surviving node, and returns the new leader's name.
func (s *environment) NewLeader(ctx context.Context, left nodeRef) (name string, err error) {
	node := client.New(left.url, s.owner, s.network)
	// A write blocks until a leader is elected, so its success proves that there is one.
	if _, err := node.IssueToken(ctx, wire.TokenRequest{Agent: supportAgent, TTL: manifest.Duration(time.Hour)}); err != nil {
		return "", fmt.Errorf("write through %s: %w", left.name, err)
	}
	err = s.await(ctx, node, "another node is the leader", func(members []*wire.Member) bool {
		for _, m := range members {
			if m.Leader && m.ID != s.nodes[s.killed].name {
				name = m.ID
			}
		}
		return name != ""
	})
	return name, err
}

// Revive restarts the killed node, and returns once it serves calls.
func (s *environment) Revive(ctx context.Context) error {
	m := s.nodes[s.killed]
	m.cfg.Bootstrap = false
	revived, err := server.Start(ctx, m.cfg, s.version, slog.Default())
	if err != nil {
		return fmt.Errorf("restart %s: %w", m.name, err)
	}
	m.Node = revived
	return nil
}
