package session

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// A caller that exceeds the per-caller limit on sessions loses its own oldest session. At the node's total limit, the oldest
// session of any caller is evicted.
func TestOldestClientSessionsAreEvicted(t *testing.T) {
	k := NewClients()
	set := func(caller, id string) {
		s, _ := k.Get(caller, id)
		s.SetLevel("debug")
	}
	kept := func(caller, id string) bool {
		s, ok := k.Get(caller, id)
		return ok && s.Level() == "debug"
	}
	set("other", "theirs")
	set("greedy", "first")
	set("greedy", "second")
	for i := range maxClientSessionsEach - 1 {
		if !kept("greedy", "second") {
			t.Fatal("a session in use was evicted")
		}
		k.Get("greedy", strconv.Itoa(i))
	}
	if !kept("other", "theirs") || kept("greedy", "first") || len(k.each) != 2 || k.each["greedy"].recent.Len() != maxClientSessionsEach {
		t.Errorf("the greedy caller has %d sessions, want its limit, with only its own oldest evicted", k.each["greedy"].recent.Len())
	}
	for i := range maxClientSessions {
		caller := strconv.Itoa(i)
		s, ok := k.Get(caller, "of "+caller)
		if !ok {
			t.Fatal("a new session was refused, want an old one evicted")
		}
		k.End(s)
	}
	if _, ok := k.Get("0", "of 0"); ok {
		t.Error("an ended session can still be retrieved")
	}
	if len(k.m) != maxClientSessions || k.recent.Len() != maxClientSessions || len(k.each) != maxClientSessions {
		t.Errorf("got %d sessions of %d callers, want maxClientSessions of each", len(k.m), len(k.each))
	}
	k.Sweep(time.Now().Add(pipeline.SessionMemory + time.Minute))
	if len(k.m)+k.recent.Len()+len(k.each) != 0 {
		t.Errorf("got %d sessions of %d callers after they expired, want none", len(k.m), len(k.each))
	}
}

// The total size of the resource URIs to which one caller subscribes is limited across all its sessions. Beyond that limit, the caller's
// oldest sessions are evicted.
func TestMemoryForSubscribedResourceURIsIsLimitedPerCaller_Long(t *testing.T) {
	k := NewClients()
	const sessions = 2 * maxWatchedEach / maxWatchedURI / maxWatchedURIs
	for i := range sessions * maxWatchedURIs {
		s, _ := k.Get("A", strconv.Itoa(i/maxWatchedURIs))
		if err := k.Watch(s, fmt.Sprintf("%0*d", maxWatchedURI, i), true); err != nil {
			t.Fatal(err)
		}
	}
	if own := k.each["A"]; own.watched != maxWatchedEach || own.recent.Len() != sessions/2 {
		t.Errorf("got %d bytes in %d sessions, want maxWatchedEach in half of the sessions", own.watched, own.recent.Len())
	}
	s, _ := k.Get("A", strconv.Itoa(sessions-1))
	if k.Watch(s, "one more", true) == nil || k.Watch(s, s.URIs()[0], false) != nil || k.Watch(s, "one more", true) != nil {
		t.Error("Watch must refuse a URI beyond the limit, and accept one after another is removed")
	}
	k.Sweep(time.Now().Add(pipeline.SessionMemory + time.Minute))
	s, _ = k.Get("A", "0")
	if k.Watch(s, "u", true) != nil || k.each["A"].watched != 1 {
		t.Errorf("evicted sessions still count %d bytes, want 0", k.each["A"].watched-1)
	}
}
