package raftfsm

import (
	"errors"
	"reflect"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

func TestCommandsReportTheCompatibilityLevelThatTheyNeed(t *testing.T) {
	for name, c := range map[string]struct {
		command Command
		want    uint16
	}{
		"barrier after a recovery":  {&Barrier{Node: "n1", Recovered: 7}, AnyLevel},
		"record of an upgrade":      {&PutNode{Node: Node{ID: "n1", Level: Level}}, AnyLevel},
		"record with a pod":         {&PutNode{Node: Node{Pod: "p"}}, 9},
		"removal":                   {&RemoveNode{ID: "n1", By: "ann"}, AnyLevel},
		"revocation":                {&Revoke{Revocation: Revocation{Kind: RevokeUser}}, AnyLevel},
		"revocation of an upstream": {&Revoke{Revocation: Revocation{Kind: RevokeUpstream}}, 6},
		"suspension of an agent":    {&Revoke{Revocation: Revocation{Kind: SuspendAgent}}, 16},
		"end of a suspension":       {&Admit{Kind: SuspendAgent}, 16},
		"revocation with an author": {&Revoke{Revocation: Revocation{Author: "at-1"}}, 9},
		"logout of an admin token":  {&Revoke{Revocation: Revocation{SignOut: true}}, 9},
	} {
		if got := LevelOf(c.command); got != c.want {
			t.Errorf("%s: level %d, want %d", name, got, c.want)
		}
	}
	for typ := commandType(1); newCommand(typ) != nil; typ++ {
		switch c := newCommand(typ); c.(type) {
		case *Barrier, *PutNode, *RemoveNode, *Revoke:
		default:
			if got := LevelOf(c); got < OldestLevel || got > Level {
				t.Errorf("%T has level %d, want %d to %d", c, got, OldestLevel, Level)
			}
		}
	}
}

type trialMode string

func (m trialMode) level() uint16 {
	if m == "new" {
		return 12
	}
	return 0
}

func TestCompatibilityLevelIsDerivedFromFieldTagsAndValues(t *testing.T) {
	type inner struct {
		Old  string
		New  bool `since:"11"`
		Mode trialMode
	}
	type outer struct {
		Nested  inner
		Pointer *inner
		List    []inner
		Map     map[string]inner
		Names   []string `since:"10"`
		Limit   *int     `since:"10"`
		Block   inner    `since:"10"`
	}
	for name, c := range map[string]struct {
		value outer
		want  uint16
	}{
		"no field":               {outer{}, 0},
		"untagged fields":        {outer{Nested: inner{Old: "a", Mode: "old"}, Pointer: &inner{}, List: []inner{{}}}, 0},
		"empty list":             {outer{Names: []string{}}, 0},
		"list of a zero value":   {outer{Names: []string{""}}, 10},
		"pointer to zero":        {outer{Limit: new(0)}, 10},
		"tagged struct":          {outer{Block: inner{Old: "a"}}, 10},
		"tag in a tagged struct": {outer{Block: inner{New: true}}, 11},
		"tag in a struct":        {outer{Nested: inner{New: true}}, 11},
		"tag behind a pointer":   {outer{Pointer: &inner{New: true}}, 11},
		"tag in a list":          {outer{List: []inner{{}, {New: true}, {}}}, 11},
		"tag in a map":           {outer{Map: map[string]inner{"a": {}, "b": {New: true}}}, 11},
		"new value":              {outer{Names: []string{"a"}, Map: map[string]inner{"a": {Mode: "new"}}}, 12},
	} {
		if got := levelOfValue(reflect.ValueOf(&c.value)); got != c.want {
			t.Errorf("%s: level %d, want %d", name, got, c.want)
		}
	}
}

func TestDecodeRoundTripsCommandsAndRejectsOtherData(t *testing.T) {
	for i, c := range everyCommand() {
		got, err := Decode(encode(t, c, requestID(uint64(i))))
		if err != nil || reflect.TypeOf(got) != reflect.TypeOf(c) {
			t.Fatalf("%T decodes as %T (err %v), want the same type", c, got, err)
		}
		if string(encode(t, got, RequestID{})) != string(encode(t, c, RequestID{})) {
			t.Errorf("%T differs after encoding and decoding", c)
		}
	}
	if _, err := Decode([]byte("no command")); err == nil {
		t.Error("Decode accepted data that is not a command")
	}
}

// Once an upgrade is finished, a node of the previous release must stop. Nodes stop when they read an unknown command or field. So the
// command that finishes the upgrade, and the record that it stores, must each have a new field.
func TestPreviousReleaseCannotReadAFinishedUpgrade(t *testing.T) {
	for _, level := range []uint16{ReleasedLevel, Level} {
		r, raise := clustered(t), NewRaiseLevel(1, level)
		r.must(raise)
		record, _ := store.Get(r.Read().db, tableLevel, soleRecord)
		ofRecord := max(ReleasedLevel, levelOfValue(reflect.ValueOf(record)))
		if LevelOf(raise) != level || ofRecord != level {
			t.Errorf("the command needs level %d and its record %d, want %d for both", LevelOf(raise), ofRecord, level)
		}
	}
}

func TestClusterAtAnOlderCompatibilityLevelRefusesANewerBackup(t *testing.T) {
	held, upgraded := clustered(t), clustered(t)
	held.must(NewRaiseLevel(1, ReleasedLevel))
	upgraded.must(NewRaiseLevel(1, Level))
	if _, err := Merge(held.State, upgraded.State, MergeOptions{Reseal: sameValue}); !errors.Is(err, ErrNewerArchive) {
		t.Errorf("restoring a newer archive = %v, want ErrNewerArchive", err)
	}
}
