package raftfsm

import (
	"cmp"
	"iter"
	"reflect"
	"slices"
)

// setByHand sets Meta.ByHand of a resource, if that exists. ModifyIndex stays, because the resource's content does.
func setByHand(tx *txn, target Precondition, byHand bool) {
	for _, t := range tables {
		if t.Number != target.Table || t.target == nil {
			continue
		}
		stored, ok := tx.db.Get(t.Schema, target.Name).(hasMeta)
		if !ok || stored.RecordMeta().ByHand == byHand {
			return
		}
		copied := reflect.New(t.Type) // earlier views share the stored record
		copied.Elem().Set(reflect.ValueOf(stored).Elem())
		next := copied.Interface().(hasMeta)
		next.RecordMeta().ByHand = byHand
		tx.db.Put(t.Schema, next)
	}
}

// adopt clears Meta.ByHand of the part's adopted resources.
func (p *Part) adopt(tx *txn) {
	for _, target := range p.Adopted {
		setByHand(tx, target, false)
	}
}

// HistoryOf lists the edits of a resource with their revisions, newest first.
func (v View) HistoryOf(kind, name string) iter.Seq2[*Edit, *Revision] {
	type entry struct {
		edit     *Edit
		revision *Revision
	}
	return func(yield func(*Edit, *Revision) bool) {
		var entries []entry
		for e := range v.EditsOf(kind, name) {
			if r, ok := v.Revision(e.Revision); ok {
				entries = append(entries, entry{e, r})
			}
		}
		slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(b.revision.Start, a.revision.Start) })
		for _, e := range entries {
			if !yield(e.edit, e.revision) {
				return
			}
		}
	}
}

// LastEditOf returns the newest edit of a resource, and its revision. Both are nil if the history has none.
func (v View) LastEditOf(kind, name string) (*Edit, *Revision) {
	for e, r := range v.HistoryOf(kind, name) {
		return e, r
	}
	return nil, nil
}
