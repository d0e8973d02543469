package audit

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func TestContentOfConfinedUpstreamsIsWithheldAndTheRestOfTheRecordStays(t *testing.T) {
	l, c := open(t, t.TempDir()), openCopies(t, t.TempDir()).Of("n1")
	for _, upstream := range []string{"confined", "open"} {
		l.mustAppend(t, Record{
			Kind: auditrecord.KindUse, Upstream: upstream, Micros: 7, Refusal: upstream + " secret",
			Arguments: json.RawMessage(`{"upstream":"open","a":"` + upstream + ` secret"}`), Result: json.RawMessage(`"` + upstream + ` secret"`),
		})
	}
	l.writeSynced(t)
	copyAll(t, c, l, func(upstream string) bool { return upstream == "open" })
	text, err := os.ReadFile(segmentIn(c.folder.dir, l.End().Segment).path)
	if err != nil || bytes.Contains(text, []byte("confined secret")) || int64(len(text)) != l.End().Offset {
		t.Errorf("the copy is %q (err %v), want the original's length without the confined content", text, err)
	}
	records := copiedRecords(t, c)
	if len(records) != 2 || !records[0].ContentOmitted || records[0].Micros != 7 || records[1].ContentOmitted || records[1].Result == nil {
		t.Errorf("the copy has %+v, want both records, and only the first without content", records)
	}
}

func FuzzWithhold(f *testing.F) {
	const start = `{"time":"2026-01-01T00:00:00Z","upstream":"u",`
	for _, line := range []string{
		start + `"arguments":{"a":"secret"},"status":"ok","chain":"x"}`, start + `"result":"secret`, start + `"refusal":"secret"}!`,
		`secret"},"chain":"x"}`, start + `"bytes":1}` + start + `"result":"secret"}`, "", "!",
	} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, text string) {
		e := Excerpt{Lines: []byte(text + "\n")}
		e.Withhold(func(string, time.Time) bool { return false })
		if len(e.Lines) != len(text)+1 || bytes.Count(e.Lines, []byte("\n")) != strings.Count(text, "\n")+1 {
			t.Fatalf("Withhold moved the lines of %q: %q", text, e.Lines)
		}
		for line := range bytes.Lines(e.Lines) {
			var members map[string]json.RawMessage
			isRecord := json.Unmarshal(line, &members) == nil
			hasContent := members["arguments"] != nil || members["result"] != nil || members["refusal"] != nil
			if (hasContent && !bytes.Contains(line, []byte(`\u`))) || (!isRecord && mayHaveContent(line)) { // no node escapes a field's name
				t.Errorf("Withhold left content in %q", line)
			}
		}
	})
}

func TestCopyKnowsWhetherARecordWithoutContentBeginsTheLog(t *testing.T) {
	l, c := open(t, t.TempDir()), openCopies(t, t.TempDir()).Of("n1")
	for range 2 {
		l.mustAppend(t, Record{Kind: auditrecord.KindUse, Upstream: "confined", Arguments: json.RawMessage(`{}`)})
		l.endSegment()
	}
	head := l.writeSynced(t, "last")
	copyAll(t, c, l, func(string) bool { return false })
	for _, wantWhole := range []bool{true, false} {
		extent, err := c.Extent()
		v, _ := verifyCopy(c, Known{Head: head}) // it always reports the withheld content
		if err != nil || extent.Since.IsZero() != wantWhole || v.CopiedSince.IsZero() != wantWhole || len(v.Breaks) > 0 {
			t.Errorf("got %+v (err %v) and %+v, want the copy to have the log's beginning: %t", extent, err, v, wantWhole)
		}
		segments, _ := c.files()
		if err := c.delete(segments[0]); err != nil {
			t.Fatal(err)
		}
	}
}
