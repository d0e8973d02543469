package raftfsm

import (
	"reflect"
	"slices"
	"testing"
)

// fill sets every exported string field of a record to "x", so that all records have the same name and their references resolve.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fill(value)
			}
		}
	}
}

// stateWithEveryTable returns a state that has one record in each table. The function change may edit each record before it is stored.
func stateWithEveryTable(t *testing.T, change func(record any)) *State {
	r := newReplica(t)
	db := newDB()
	for _, table := range tables {
		record := reflect.New(table.Type)
		fill(record.Elem())
		change(record.Interface())
		db.Put(table.Schema, record.Interface())
	}
	r.publish(db, 1)
	return r.State
}

func TestEveryTableIsRestoredOrDeliberatelyDropped(t *testing.T) {
	dropped := []string{"staged_parts", "approvals", "announced", "refresh_failures"}
	state := stateWithEveryTable(t, func(record any) {
		switch r := record.(type) {
		case *Node:
			r.Level = Level
		case *levelInUse:
			r.Level = Level
		case *AdminToken:
			r.ID = "admin"
		case *Revocation:
			r.CreateIndex = 1
		case *PendingTokenRevocation:
			r.ID, r.DueTime = IdentityProviderSecret("x"), 1
		case *Settings:
			r.Name = SettingsName
		case *IdentityProvider:
			r.SecretGeneration = 1
		case *Secret:
			*r = Secret{ID: IdentityProviderSecret("x"), Generation: 1, Sealed: []byte("sealed")}
		}
	})
	merged, err := Merge(state, restored(t, written(t, state.Snapshot())).State, MergeOptions{KeepTokens: true, Reseal: sameValue})
	if err != nil {
		t.Fatal(err)
	}
	for _, table := range tables {
		isKept := merged.view.db.Len(table.Schema) > 0
		if want := !slices.Contains(dropped, table.Name); isKept != want {
			t.Errorf("a restore keeps the table %s: %v, want %v. Give it a step in Merge, or list it here", table.Name, !want, want)
		}
	}
}

func TestStateTablesHaveUniqueNumbersNamesAndRecordTypes(t *testing.T) {
	for i, a := range tables {
		for _, b := range tables[:i] {
			if a.Number <= b.Number || a.Name == b.Name || a.Type == b.Type {
				t.Errorf("table %s (%d) collides with %s (%d)", a.Name, a.Number, b.Name, b.Number)
			}
		}
	}
}
