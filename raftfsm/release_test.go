package raftfsm

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// releasedFormat is the file that lists the commands, records and fields of the previous release. It is rewritten only after a release, by
// running the tests with the flag -record-format.
const releasedFormat = "testdata/format-0.8.0.txt"

var recordFormat = flag.Bool("record-format", false, "write the current format to "+releasedFormat)

// formatEntry describes one element of the stored format: a command type, a record type, or a field of either.
type formatEntry struct {
	parent string // the path of the enclosing entry, or "" for a command or a record
	field  reflect.StructField
}

// currentFormat returns every command, record and field of the stored format. The keys consist of type and field numbers, such as "command
// 4.2.11", because Go names are not stored and may change.
func currentFormat() map[string]formatEntry {
	entries := map[string]formatEntry{}
	var add func(path string, e formatEntry)
	add = func(path string, e formatEntry) {
		entries[path] = e
		t := e.field.Type
		for slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map}, t.Kind()) {
			t = t.Elem()
		}
		if t.Kind() != reflect.Struct {
			return
		}
		for field := range t.Fields() {
			if number, _, _ := strings.Cut(field.Tag.Get("cbor"), ","); field.IsExported() && number != "-" {
				field.Name = t.Name() + "." + field.Name
				add(path+"."+number, formatEntry{path, field})
			}
		}
	}
	for number := commandType(1); newCommand(number) != nil; number++ {
		add(fmt.Sprint("command ", number), formatEntry{field: reflect.StructField{Type: reflect.TypeOf(newCommand(number)).Elem()}})
	}
	for _, s := range tables {
		add(fmt.Sprint("record ", s.Number), formatEntry{field: reflect.StructField{Type: s.Type}})
	}
	return entries
}

// storedType describes a type by its structure, such as "[]string", so that renaming a Go type does not count as a change of format.
func storedType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer:
		return "*" + storedType(t.Elem())
	case reflect.Slice:
		return "[]" + storedType(t.Elem())
	case reflect.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), storedType(t.Elem()))
	case reflect.Map:
		return fmt.Sprintf("map[%s]%s", storedType(t.Key()), storedType(t.Elem()))
	default:
		return t.Kind().String()
	}
}

// readFormat reads a file that lists a release's stored format, and returns the type of each command, record and field.
func readFormat(t *testing.T, file string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	types := map[string]string{}
	for line := range strings.Lines(string(text)) {
		path, typ, _ := strings.Cut(strings.TrimSpace(line), ": ")
		types[path] = typ
	}
	return types
}

// Field numbers and types are frozen once released, because all later versions must read that release's Raft logs and snapshots.
func TestReleasedFieldNumbersAndTypesDoNotChange(t *testing.T) {
	current := currentFormat()
	if *recordFormat {
		var text []byte
		for _, path := range slices.Sorted(maps.Keys(current)) {
			text = fmt.Appendf(text, "%s: %s\n", path, storedType(current[path].field.Type))
		}
		if err := os.WriteFile(releasedFormat, text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range readFormat(t, releasedFormat) {
		if e, ok := current[path]; !ok {
			t.Errorf("%s was released and no longer exists", path)
		} else if got := storedType(e.field.Type); got != want {
			t.Errorf("%s (%s) has the type %s, want the released %s", path, e.field.Name, got, want)
		}
	}
}

// A node of the previous release stops at a command or field that it does not know, so each new one must declare the new compatibility
// level. A field does so with the struct tag "since", unless it is inside a command, record or field that is itself new.
func TestNewCommandsAndFieldsRequireTheNewCompatibilityLevel(t *testing.T) {
	released := readFormat(t, releasedFormat)
	for number := commandType(1); newCommand(number) != nil; number++ {
		if c := newCommand(number); released[fmt.Sprint("command ", number)] == "" && LevelOf(c) != Level {
			t.Errorf("the new command %T has level %d, want %d", c, LevelOf(c), Level)
		}
	}
	for path, e := range currentFormat() {
		since, options := e.field.Tag.Get("since"), strings.Split(e.field.Tag.Get("cbor"), ",")
		if released[path] != "" {
			if level, err := strconv.Atoi(since); since != "" && (err != nil || level > int(ReleasedLevel)) {
				t.Errorf("the released field %s has since:%q, want a level up to %d", e.field.Name, since, ReleasedLevel)
			}
			continue
		}
		if released[e.parent] == "" {
			continue
		}
		if since != fmt.Sprint(Level) {
			t.Errorf("the new field %s (%s) has since:%q, want since:\"%d\"", e.field.Name, path, since, Level)
		}
		accepted := []string{"omitempty", "omitzero"}
		switch e.field.Type.Kind() {
		case reflect.Struct, reflect.Array:
			accepted = accepted[1:]
		case reflect.Slice, reflect.Map:
			// Slices and maps need omitempty. With omitzero, an empty slice or map would still be sent to older nodes, which do not know the field.
			accepted = accepted[:1]
		}
		if !slices.ContainsFunc(accepted, func(option string) bool { return slices.Contains(options, option) }) {
			t.Errorf("the new field %s (%s) is encoded even if it is not set: add %s to its cbor tag", e.field.Name, path, accepted[0])
		}
	}
}

func TestCommandNamesAreStableAndUnique(t *testing.T) {
	// The golden file lists the names that released versions gave the commands, in the order of the commands' type numbers.
	golden, err := os.ReadFile("testdata/command-names.txt")
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range strings.Fields(string(golden)) {
		if got := CommandName(newCommand(commandType(i + 1))); got != want {
			t.Errorf("command %d is named %q, want %q", i+1, got, want)
		}
	}
	seen := map[string]bool{}
	for number, c := range commands {
		if seen[c.name] {
			t.Errorf("command %d is named %q, want a name of its own", number, c.name)
		}
		seen[c.name] = true
	}
}
