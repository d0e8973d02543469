package raftfsm

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
)

// A node stops at a command or field that it does not know, so the leader commits a command only when every member has its level.
//
//   - A new command gets Level in the list of commands.
//   - A new field of an existing command or record is omitted when it is not set, and has the tag since:"16".
//   - A type that gains a value, such as a new grant, implements leveled.
//   - Any other new behaviour or format that older nodes must not meet gets a Feature, and waits for View.Has.
//
// After a release, record its format (go test ./raftfsm -run Released -record-format), raise Level and ReleasedLevel, and give
// RaiseLevel a mark for the new level. Then add the release to releases, and set config.PreviousRelease.
const (
	// Level is the highest command level that this version supports.
	Level uint16 = 16
	// ReleasedLevel is the level of the previous release, the only one from which a rolling upgrade is promised.
	ReleasedLevel uint16 = 15
	// OldestLevel is that of 0.4.0, and the level in use until a cluster first raises it. A stopped cluster that is started with this
	// version keeps its level until every node has started or been removed.
	OldestLevel uint16 = 11
	// AnyLevel is the level of the first release. Only the commands that a cluster needs to elect a leader, record an upgrade, remove an
	// old member and revoke access have it. All other commands have at least OldestLevel, so older fields need no tags.
	AnyLevel uint16 = 4
)

// leveled is implemented, with a value receiver, by types with values that older nodes decode but do not understand.
type leveled interface{ level() uint16 }

// LevelOf returns the level that a node needs to apply a command: the highest of its type, its set fields, their values and its steps.
func LevelOf(c Command) uint16 {
	level := max(commands[typeOf(c)].level, levelOfValue(reflect.ValueOf(c)))
	nested, _ := nestedCommands(c) // Encode rejects a command whose steps cannot be decoded
	for _, step := range nested {
		level = max(level, LevelOf(step))
	}
	return level
}

func levelOfValue(v reflect.Value) (level uint16) {
	if !isSet(v) {
		return 0
	}
	if value, ok := reflect.TypeAssert[leveled](v); ok {
		level = value.level()
	}
	switch v.Kind() {
	case reflect.Pointer:
		level = max(level, levelOfValue(v.Elem()))
	case reflect.Slice, reflect.Array, reflect.Map:
		if v.Type().Elem() == reflect.TypeFor[byte]() {
			break
		}
		for _, element := range v.Seq2() {
			level = max(level, levelOfValue(element))
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && isSet(value) {
				since, _ := strconv.ParseUint(field.Tag.Get("since"), 10, 16) // 0 without a tag; a test checks the tags
				level = max(level, uint16(since), levelOfValue(value))
			}
		}
	}
	return level
}

// isSet reports whether a field with this value is encoded despite omitempty or omitzero.
func isSet(v reflect.Value) bool {
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() > 0
	}
	return !v.IsZero()
}

// ErrOldNode means that a write is refused until every member runs a version that understands it.
var ErrOldNode = errors.New("every node must be upgraded first")

// RequireLevel returns ErrOldNode, with the member's name, if a member is recorded below level. No member can block a command of AnyLevel.
func (v View) RequireLevel(level uint16) error {
	for n := range v.Nodes() {
		if !n.Removed() && max(n.Level, AnyLevel) < level {
			return fmt.Errorf("%s (node %s runs version %s or is held at an earlier one, and %w)",
				refusalBelow(level, "this write"), n.ID, n.Version, ErrOldNode)
		}
	}
	return nil
}

// AllNodesSupport reports whether every member has the command's level.
func (v View) AllNodesSupport(c Command) bool { return v.RequireLevel(LevelOf(c)) == nil }
