package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/sallyport-gateway/sallyport/internal/testing/seedtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// register describes one read or write of a key in the linearizability test. A key is an agent's name, and its value is
// in a label of that agent.
type register struct {
	write bool
	key   string
	value int // value is the number that a write stores. A read leaves it unset.
}

// registers returns the linearizability model, in which each key is an independent register that starts at 0.
func registers() porcupine.Model {
	return porcupine.Model{
		Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
			byKey := map[string][]porcupine.Operation{}
			for _, op := range history {
				key := op.Input.(register).key
				byKey[key] = append(byKey[key], op)
			}
			var parts [][]porcupine.Operation
			for _, part := range byKey {
				parts = append(parts, part)
			}
			return parts
		},
		Init: func() any { return 0 },
		Step: func(state, input, output any) (bool, any) {
			if in := input.(register); in.write {
				return true, in.value
			}
			return output == state, state
		},
	}
}

// load runs concurrent clients and records the history of their operations.
type load struct {
	s    *sim
	keys int
	stop context.CancelFunc
	work sync.WaitGroup

	mu      sync.Mutex // mu protects the fields below.
	history []porcupine.Operation
	next    int
	acked   map[string]int // acked has the highest acknowledged value of each key.
}

// load starts clients that read and write random keys until the method end is called.
func (s *sim) load(clients, keys int) *load {
	ctx, stop := context.WithCancel(context.Background())
	l := &load{s: s, keys: keys, stop: stop, acked: map[string]int{}}
	for id := range clients {
		random := rand.New(rand.NewPCG(uint64(id), 1))
		l.work.Go(func() {
			for ctx.Err() == nil {
				key := "K" + strconv.Itoa(random.IntN(keys))
				if random.IntN(2) == 0 {
					l.write(ctx, id, key)
				} else {
					l.read(ctx, id, key, random)
				}
				time.Sleep(time.Duration(20+random.IntN(120)) * time.Millisecond)
			}
		})
	}
	return l
}

// end stops the clients and returns the history of their operations.
func (l *load) end() []porcupine.Operation {
	l.stop()
	l.work.Wait()
	return l.history
}

func (l *load) record(client int, in register, out any, call time.Time, returned int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history = append(l.history, porcupine.Operation{ClientId: client, Input: in, Output: out, Call: call.UnixNano(), Return: returned})
}

// write stores a new value for the key through the current leader, and records the operation for the linearizability check. It retries for
// up to 10 s while the outcome is unknown.
func (l *load) write(ctx context.Context, client int, key string) {
	l.mu.Lock()
	l.next++
	in := register{write: true, key: key, value: l.next}
	l.mu.Unlock()
	command := func() *raftfsm.PutAgent {
		return &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: key, Labels: map[string]string{"value": strconv.Itoa(in.value)}}}
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	call, tried := time.Now(), false
	for ctx.Err() == nil {
		leader := l.s.currentLeader()
		if leader == nil {
			time.Sleep(20 * time.Millisecond)
			continue
		}
		node := leader.node()
		if node == nil {
			time.Sleep(20 * time.Millisecond)
			continue
		}
		trying, cancel := context.WithTimeout(ctx, 3*time.Second)
		res, err := node.Apply(WithRequest(trying, fmt.Sprintf("request-%d", in.value)), command())
		cancel()
		switch {
		case err == nil:
			l.s.ack(res.Index)
			l.record(client, in, nil, call, time.Now().UnixNano())
			l.mu.Lock()
			l.acked[key] = max(l.acked[key], in.value)
			l.mu.Unlock()
			return
		case errors.Is(err, ErrUnknownOutcome):
			tried = true
		case !errors.Is(err, ErrNotLeader):
			l.s.t.Errorf("write = %v, want success, an unknown outcome or ErrNotLeader", err)
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
	if tried {
		l.record(client, in, nil, call, math.MaxInt64)
	}
}

// read makes a linearizable read at a random node.
func (l *load) read(ctx context.Context, client int, key string, random *rand.Rand) {
	nodes := l.s.running()
	node := nodes[random.IntN(len(nodes))].node()
	if node == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	call := time.Now()
	index, err := node.ReadIndex(ctx)
	if err != nil || node.State().WaitApplied(ctx, index) != nil {
		return
	}
	value := 0
	if a, ok := node.Read().Agent(key); ok {
		if value, err = strconv.Atoi(a.Labels["value"]); err != nil {
			l.s.t.Errorf("read %s: %v", key, err)
		}
	}
	l.record(client, register{key: key}, value, call, time.Now().UnixNano())
}

func checkLinearizable(t *testing.T, history []porcupine.Operation, least int) {
	t.Helper()
	reads := 0
	for _, op := range history {
		if !op.Input.(register).write {
			reads++
		}
	}
	t.Logf("%d writes, %d reads", len(history)-reads, reads)
	if reads < least || len(history)-reads < least {
		t.Errorf("the history has fewer than %d reads or writes", least)
	}
	if !porcupine.CheckOperations(registers(), history) {
		t.Error("the history of reads and writes is not linearizable")
	}
}

// While clients read and write, the cluster grows from three voters to five, and then shrinks to three again.
func TestMembershipChangesUnderLoadLoseNoWrites_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		l := s.load(4, 3)
		for _, id := range []string{"v4", "v5"} {
			voters = append(voters, s.addMember(id, raftfsm.RoleVoter, "eu"))
		}
		s.waitForMembers([]string{"v1", "v2", "v3", "v4", "v5"}, []string{"e1"})
		// The cluster shrinks: the leader leaves, and a dead voter is removed.
		leaver := s.leader()
		leaver.doomed = true
		ctx := testContext(t)
		if err := leaver.Leave(ctx); err != nil {
			t.Errorf("Leave failed: %v", err)
		}
		leaver.stop()
		next := s.leader()
		gone := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leaver && n != next })]
		gone.doomed = true
		gone.crash()
		s.until("the dead node is removed", 30*time.Second, func() bool {
			leader := s.leader()
			_, err := leader.RemoveNode(ctx, Removal{ID: gone.id})
			return err == nil
		})
		left := slices.DeleteFunc(slices.Clone(voters), func(n *simNode) bool { return n == leaver || n == gone })
		s.waitForMembers(ids(left...), ids(edges...))
		// Failover must also work with the new set of voters.
		if err := s.leader().Transfer(""); err != nil {
			t.Errorf("Transfer failed: %v", err)
		}
		time.Sleep(2 * time.Second)
		old := s.leader()
		s.wires.isolate(old.id)
		time.Sleep(8 * time.Second)
		s.wires.heal()
		s.waitForMembers(ids(left...), ids(edges...))
		history := l.end()
		checkLinearizable(t, history, 50)
		s.mustPut("last")
		s.waitForAgents(append(left, edges...), "last")
		for key := range l.acked {
			for _, n := range append(left, edges...) {
				if !n.has(key) {
					t.Errorf("%s has lost the acknowledged write %s", n.id, key)
				}
			}
		}
	})
}

// The test partitions the network at random while clients read and write.
func TestReadsAndWritesAreLinearizableUnderPartitions_Long(t *testing.T) {
	for seed := range seedtest.Seeds(t, 2) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				voters, edges := s.form(3, 1)
				all := append(voters, edges...)
				l := s.load(4, 2)
				random := rand.New(rand.NewPCG(seed, 2))
				for range 5 {
					n := all[random.IntN(len(all))]
					other := all[random.IntN(len(all))]
					switch random.IntN(7) {
					case 0:
						s.wires.isolate(n.id)
					case 1:
						s.wires.mute(n.id)
					case 2:
						s.wires.deafen(n.id)
					case 3:
						s.wires.block(n.id, other.id)
					case 4:
						s.wires.slowDown(n.id, other.id, 150*time.Millisecond)
					case 5:
						n.crash()
						n.start()
					case 6:
						if leader := s.currentLeader(); leader != nil {
							s.wires.cut([]string{leader.id}, ids(voters...))
						}
					}
					time.Sleep(time.Duration(500+random.IntN(4000)) * time.Millisecond)
					s.wires.heal()
					time.Sleep(time.Duration(500+random.IntN(2000)) * time.Millisecond)
				}
				s.waitForMembers(ids(voters...), ids(edges...))
				checkLinearizable(t, l.end(), 50)
			})
		})
	}
}
