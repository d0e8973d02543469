package sharedlimit

import (
	"bytes"
	"crypto/sha256"
	"maps"
	"slices"
	"testing"
	"time"
)

func FuzzUse(f *testing.F) {
	vouch := func(string, []byte) ([]byte, error) { return []byte("signature"), nil }
	plain := writeUse("a/0", []uint64{1, 1 << 63}, map[uint64]uint32{1: 7, 1 << 63: 70000})
	signed, err := signUse(plain, time.UnixMilli(7), vouch)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(plain)
	f.Add(signed)
	f.Fuzz(func(t *testing.T, message []byte) {
		use, err := readUse(message)
		if err != nil {
			return
		}
		written := writeUse(use.from, slices.Collect(maps.Keys(use.calls)), use.calls)
		if use.sent != 0 {
			vouch := func(string, []byte) ([]byte, error) { return use.signature, nil }
			if written, err = signUse(written, time.UnixMilli(use.sent), vouch); err != nil {
				t.Fatal(err)
			}
		}
		again, err := readUse(written)
		same := again.from == use.from && maps.Equal(again.calls, use.calls) && again.sent == use.sent
		if err != nil || !same || !bytes.Equal(again.signature, use.signature) {
			t.Fatalf("%+v decodes as %+v (err %v), want the same", use, again, err)
		}
	})
}

// signatures is a fake signer that uses a node's name as its key.
type signatures string

func (signatures) Broadcast(string, []byte) error { return nil }

func (s signatures) SignMessage(what string, message []byte) ([]byte, error) {
	sum := sha256.Sum256(slices.Concat([]byte(string(s)+what), message))
	return sum[:], nil
}

func (signatures) IsSignedBy(node, what string, message, voucher []byte) bool {
	sum, _ := signatures(node).SignMessage(what, message)
	return bytes.Equal(sum, voucher)
}

// Nodes gossip how many calls they have counted against a cluster-wide rate limit. A compromised node must not be able to
// forge another node's report.
func TestForgedGossipAboutRateLimitUsageIsIgnored(t *testing.T) {
	const self, other = "self", "other"
	b := New(Config{
		Node: self, IsMember: func(id string) bool { return id == self || id == other }, Cluster: func() Cluster { return signatures(self) },
	})
	const limit = 7
	now := time.Now()
	message := func(from string, calls uint32) []byte {
		return writeUse(from, []uint64{limit}, map[uint64]uint32{limit: calls})
	}
	signed := func(message []byte, by string, at time.Time) []byte {
		out, err := signUse(message, at, signatures(by).SignMessage)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	for _, c := range []struct {
		what    string
		message []byte
		// counts is how many calls of other nodes the rate limit should count after the message has been received.
		counts uint32
	}{
		{"nothing", nil, 0},
		{"half a message", []byte{useVersion, 255}, 0},
		{"a node that does not exist", message("x/0", 3), 0},
		{"this node itself", message(self+"/0", 3), 0},
		{"a part that nodes do not have", message(other+"/10", 3), 0},
		{"a node of the first release", message(other+"/0", 3), 3},
		{"the same, upgraded", signed(message(other+"/0", 5), other, now), 5},
		{"somebody without its key", message(other+"/0", 1), 5},
		{"somebody with another key", signed(message(other+"/0", 1), self, now.Add(time.Second)), 5},
		{"a message that is heard again", signed(message(other+"/0", 1), other, now.Add(-time.Second)), 5},
		{"another part", signed(message(other+"/1", 1<<31), other, now), 1<<31 - 1},
		{"the next message", signed(message(other+"/1", 2), other, now.Add(time.Second)), 7},
	} {
		b.Receive(c.message)
		if got := b.Others(limit); got != c.counts {
			t.Errorf("after %s: %d calls, want %d", c.what, got, c.counts)
		}
	}
	b.sweep(now.Add(2 * reportTTL))
	if left := b.Others(limit); left != 0 {
		t.Errorf("%d calls still count after their window, want 0", left)
	}
}
