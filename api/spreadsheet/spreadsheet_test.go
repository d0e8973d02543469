package spreadsheet

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// column returns the cells of a file under one heading.
func column(t *testing.T, file, name string) (cells []string) {
	t.Helper()
	text, hasMark := strings.CutPrefix(file, "\xef\xbb\xbf")
	rows, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil || !hasMark {
		t.Fatalf("got %.200q (err %v), want CSV after a byte order mark", file, err)
	}
	for _, row := range rows[1:] {
		cells = append(cells, row[slices.Index(rows[0], name)])
	}
	return cells
}

func TestTextStaysText(t *testing.T) {
	for _, text := range []string{"a@b-c", "Zoë, \"Z\"", "山田\u3000太郎", "علی\u200cرضا", "two\nlines", "-32602", "0", "120"} {
		if got := asText(text); got != text {
			t.Errorf("%q became %q, want it unchanged", text, got)
		}
	}
	for text, want := range map[string]string{
		"=1+1": "'=1+1", " +1": " '+1", "-1-1": "'-1-1", "@A1": "'@A1", "＝1": "'＝1", "a;=1": "a;'=1", "a\r\n=1": "a\n'=1",
		"007": "'007", "12e4": "'12e4", "1234567890123456": "'1234567890123456",
		"a\x1b\u202e\r\xff":         "a[U+001B][U+202E][U+000D]\ufffd",
		strings.Repeat("é", 40_000): strings.Repeat("é", maxCellBytes/2) + cutMark,
	} {
		if got := asText(text); got != want {
			t.Errorf("%.40q became %.40q, want %.40q", text, got, want)
		}
	}
}

func FuzzCellIsNoFormulaWhereverItIsSplit(f *testing.F) {
	f.Add("\t=1;\" @2\r+3\n-x,\"")
	f.Fuzz(func(t *testing.T, text string) {
		var file strings.Builder
		err := write(&file, OnlyRecords, []string{"a", "b"}, func(w *writer) error {
			w.addRow(text)
			return nil
		})
		cells := column(t, file.String(), "a")
		if err != nil || len(cells) != 1 || len(cells[0]) > 32_767 || !utf8.ValidString(cells[0]) {
			t.Fatalf("got %q (err %v), want one valid cell", cells, err)
		}
		for part := range strings.FieldsFuncSeq(cells[0], func(c rune) bool { return strings.ContainsRune(";\t\r\n", c) }) {
			if _, err := strconv.Atoi(part); err != nil && strings.IndexAny(strings.TrimLeft(part, ` "`), "=+-@") == 0 {
				t.Errorf("%q has the formula %q", cells[0], part)
			}
		}
	})
}

func TestListedNameCannotBeMistakenForTwo(t *testing.T) {
	if got, want := List([]string{"corp#a b", "corp#c, corp#d", "e\u202e"}), `corp#a b, "corp#c, corp#d", "e\u202e"`; got != want {
		t.Errorf("got the cell %s, want %s", got, want)
	}
}

// callerPages serves one caller on each page.
type callerPages []wire.Entitled

func (p callerPages) Entitlements(_ context.Context, after string) (wire.EntitlementList, error) {
	if len(after) == len(p) {
		return wire.EntitlementList{Notes: []string{"a note"}}, nil
	}
	return wire.EntitlementList{Items: []wire.EntitledCaller{{Entitled: p[len(after)]}}, Next: after + "."}, nil
}

func TestAccessLosesNoToolCaveatOrNote(t *testing.T) {
	var tools []string
	for i := range 3000 {
		tools = append(tools, fmt.Sprint("a_long_name_", i))
	}
	var file strings.Builder
	_, err := Access(t.Context(), &file, WithNotes, callerPages{
		{Grantee: wire.Grantee{Agent: "A"}, Entitlements: []wire.Entitlement{{Upstream: "big", Tools: tools}}},
		{Grantee: wire.Grantee{User: "i#u"}, Caveats: []string{"a caveat"}},
	})
	if got := strings.Join(column(t, file.String(), "tools"), ", "); err != nil || !strings.HasPrefix(got, List(tools)) {
		t.Errorf("got %d bytes of tools (err %v), want all %d", len(got), err, len(List(tools)))
	}
	if want := "user,i#u,,,,,unknown,,,,,,,,a caveat\nnote,a note,"; !strings.Contains(file.String(), want) {
		t.Errorf("the file lacks %q", want)
	}
}

// numberedLog has records whose ids count up from 0. A search fails if it would return a record below readableFrom.
type numberedLog struct {
	size, readableFrom int
	missing            map[string]string
}

func (l numberedLog) SearchAudit(_ context.Context, q client.AuditQuery) (wire.AuditList, error) {
	end, err := strconv.Atoi(q.Before)
	if err != nil {
		end = l.size
	}
	page := wire.AuditList{Missing: l.missing}
	start := max(0, end-q.Limit)
	if start < l.readableFrom {
		return page, errors.New("the node has stopped")
	}
	if start > 0 {
		page.Older = strconv.Itoa(start)
	}
	for i := start; i < end; i++ {
		page.Records = append(page.Records, wire.AuditRecord{ID: strconv.Itoa(i)})
	}
	return page, nil
}

func TestAuditHasAllRecordsOrSaysThatItIsIncomplete(t *testing.T) {
	const size, nowhere = auditPage + 10, -1
	for name, c := range map[string]struct {
		log                 numberedLog
		limit, rows, markAt int
	}{
		"no records":        {numberedLog{}, 0, 0, nowhere},
		"two pages":         {numberedLog{size: size}, 0, size, nowhere},
		"exactly the limit": {numberedLog{size: size}, size, size, nowhere},
		"above the limit":   {numberedLog{size: size}, size - 1, size - 1, nowhere},
		"a missing node":    {numberedLog{size: size, missing: map[string]string{"n2": "down"}}, 0, size, 0},
		"a later failure":   {numberedLog{size: size, readableFrom: 1}, 0, auditPage, nowhere},
	} {
		var file strings.Builder
		summary, err := Audit(t.Context(), &file, WithNotes, c.log, client.AuditQuery{Limit: c.limit})
		if (err != nil) != (c.log.readableFrom > 0) || summary.Rows != c.rows || len(summary.Missing) != len(c.log.missing) {
			t.Errorf("%s: got %+v (err %v), want %d rows and %v missing", name, summary, err, c.rows, c.log.missing)
		}
		var want []string
		for i := range c.rows {
			want = append(want, strconv.Itoa(size-1-i))
		}
		if c.markAt != nowhere {
			want = slices.Insert(want, c.markAt, "")
		}
		if got := column(t, file.String(), "id"); !slices.Equal(got, want) {
			t.Errorf("%s: got the ids %q, want %q", name, got, want)
		}
		if got := slices.Index(column(t, file.String(), "time (UTC)"), "INCOMPLETE"); got != c.markAt {
			t.Errorf("%s: row %d says that the file is incomplete, want row %d", name, got, c.markAt)
		}
	}
}

func TestFileForScriptsHasOnlyRecords(t *testing.T) {
	var access, audit strings.Builder
	notes, err := Access(t.Context(), &access, OnlyRecords, callerPages{})
	if rows := column(t, access.String(), "id"); err != nil || len(rows) != 0 || len(notes) != 1 {
		t.Errorf("got the rows %q and the notes %q (err %v), want only a note", rows, notes, err)
	}
	log := numberedLog{size: 1, missing: map[string]string{"n2": "down"}}
	summary, err := Audit(t.Context(), &audit, OnlyRecords, log, client.AuditQuery{})
	if rows := column(t, audit.String(), "id"); err != nil || len(rows) != 1 || len(summary.Missing) != 1 {
		t.Errorf("got the rows %q and %+v (err %v), want one row and one missing node", rows, summary, err)
	}
}

func TestRefusedExportWritesNothing(t *testing.T) {
	var file strings.Builder
	if _, err := Audit(t.Context(), &file, WithNotes, numberedLog{readableFrom: 1}, client.AuditQuery{}); err == nil || file.Len() > 0 {
		t.Errorf("got %q (err %v), want only an error", file.String(), err)
	}
}

func TestEveryAuditFieldHasAColumnOrIsOmittedOnPurpose(t *testing.T) {
	omitted := []string{
		"Era", "Shadow", "Generation", "ArgumentsSHA256", "StalenessMillis", "Stale", "Bytes", "GatewayMicros", "ServerMicros", "Chain",
		"ClientName", "Cause", "Unsent",
	}
	samples := []reflect.Value{
		reflect.ValueOf("x"), reflect.ValueOf([]string{"x"}), reflect.ValueOf(1), reflect.ValueOf(true), reflect.ValueOf(time.Now()),
		reflect.ValueOf(map[string]string{"x": "y"}),
	}
	for field := range reflect.TypeFor[wire.AuditRecord]().Fields() {
		if !field.IsExported() {
			continue
		}
		var r wire.AuditRecord
		if i := slices.IndexFunc(samples, func(v reflect.Value) bool { return v.CanConvert(field.Type) }); i >= 0 {
			reflect.ValueOf(&r).Elem().FieldByIndex(field.Index).Set(samples[i].Convert(field.Type))
		}
		_, cells := auditRow(r)
		if hasColumn := strings.Join(cells, "") != ""; hasColumn == slices.Contains(omitted, field.Name) {
			t.Errorf("the field %s must be either in auditRow or in this test's list", field.Name)
		}
	}
}
