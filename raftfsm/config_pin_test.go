package raftfsm

import "testing"

func TestNewToolsOfAPinnedUpstreamNeedApprovalOnceItsToolListIsFrozen(t *testing.T) {
	put := func(url string, isPinned bool) Command {
		return &PutUpstream{Upstream: Upstream{Name: "wiki", URL: url, Grant: GrantNone, Pin: isPinned}}
	}
	see := func(name string, digest byte) Command {
		return &PutTools{Upstream: "wiki", Tools: []Tool{{Name: name, Digest: []byte{digest}, Approved: []byte{digest}}}}
	}
	const here, there = "https://a.example", "https://b.example"
	var (
		raise   Command = &RaiseLevel{Level: Level}
		approve Command = &ApproveTools{Upstream: "wiki"}
		byName  Command = &ApproveTools{Upstream: "wiki", Names: []string{"t"}}
	)
	pin := put(here, true)
	for name, c := range map[string]struct {
		before     []Command
		isApproved bool
	}{
		"open":                           {[]Command{raise, pin}, true},
		"closed by an empty approval":    {[]Command{raise, pin, approve}, false},
		"closed, and edited":             {[]Command{raise, pin, approve, pin}, false},
		"closed, at a new URL":           {[]Command{raise, pin, approve, put(there, true)}, false},
		"open, redefined at a new URL":   {[]Command{raise, pin, see("t", 1), put(there, true)}, false},
		"approved by name":               {[]Command{raise, pin, approve, see("t", 2), byName}, true},
		"approved before the pin":        {[]Command{raise, put(here, false), approve, pin}, true},
		"unpinned":                       {[]Command{raise, pin, approve, put(here, false)}, true},
		"deleted and created again":      {[]Command{raise, pin, approve, &DeleteUpstream{Name: "wiki"}, pin}, true},
		"approved before the upgrade":    {[]Command{pin, approve, raise}, true},
		"approved after the upgrade":     {[]Command{pin, raise, approve}, false},
		"a new URL before the upgrade":   {[]Command{pin, see("t", 1), put(there, true)}, true},
		"pinned together with a new URL": {[]Command{raise, put(here, false), see("t", 1), put(there, true)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := clustered(t)
			r.must(c.before...)
			r.must(see("t", 2))
			if tool, _ := r.Read().Tool("wiki", "t"); tool.Changed() == c.isApproved {
				t.Errorf("the tool is approved: %v, want %v", !tool.Changed(), c.isApproved)
			}
		})
	}
}

func TestRestoreNeverUnfreezesTheApprovedToolListOfAnUpstream(t *testing.T) {
	r := clustered(t)
	r.must(&PutUpstream{Upstream: Upstream{Name: "wiki", URL: "https://a.example", Grant: GrantNone, Pin: true}})
	open := restored(t, snapshotOf(t, r.State)).State
	r.must(&RaiseLevel{Level: Level}, &ApproveTools{Upstream: "wiki"})
	closed := restored(t, snapshotOf(t, r.State)).State
	rebuilt := clustered(t)
	rebuilt.must(&RaiseLevel{Level: Level})
	for name, c := range map[string]struct{ current, archive *State }{
		"closed since the backup": {r.State, open},
		"closed in the backup":    {rebuilt.State, closed},
	} {
		merged, err := Merge(c.current, c.archive, MergeOptions{Reseal: sameValue})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if !merged.view.IsPinClosed("wiki") {
			t.Errorf("%s: the pin is open after the restore, want it closed", name)
		}
	}
}
