package backup_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestWrittenArchiveVerifiesAndOpensOnlyWithItsOwnKeys(t *testing.T) {
	s := newSample(t, 10)
	if err := s.open(s.content); err != nil {
		t.Fatal(err)
	}
	a, err := backup.Verify(iotest.OneByteReader(bytes.NewReader(s.content)))
	if err != nil {
		t.Fatal(err)
	}
	if a.Meta.Cluster != "c1" || a.Meta.Index != 22 || a.Meta.Records.Credentials != 10 || len(a.Meta.Keyrings) != 3 ||
		a.Meta.KEK != s.kek.ID() {
		t.Errorf("archive metadata = %+v, want cluster c1, index 22, 10 credentials, 3 keyrings and the KEK's id", a.Meta)
	}
	keys, err := a.Unwrap(s.kek)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := keys.OpenAll(s.state.Read()); got.Opened != 11 || got.Failed != 0 || err != nil {
		t.Errorf("OpenAll = %+v, want 11 opened and 0 failed", got)
	}
	if _, err := a.Unwrap(newKEK(t)); !errors.Is(err, crypto.ErrWrongKEK) {
		t.Errorf("Unwrap with another key = %v, want ErrWrongKEK", err)
	}
	// The archive still authenticates after a rotation has added a key to each keyring.
	later := backup.Keys{}
	for name, k := range keys {
		later[name], err = k.WithNewKey()
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := a.Authenticate(later); err != nil {
		t.Errorf("authenticating with an additional key failed: %v", err)
	}
	delete(later, raftfsm.KeyringSession)
	if err := a.Authenticate(later); !errors.Is(err, backup.ErrForged) {
		t.Errorf("Authenticate with a keyring missing = %v, want ErrForged", err)
	}
	other := newSample(t, 10)
	if _, err := a.Load(bytes.NewReader(other.content)); !errors.Is(err, backup.ErrDamaged) {
		t.Errorf("Load of another archive = %v, want ErrDamaged", err)
	}
}

// sampleOffsets yields byte offsets to corrupt: all near the start and the end of an archive, where its entries are
// small, and a sample in between.
func sampleOffsets(content []byte) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := 0; i < len(content); i++ {
			if !yield(i) {
				return
			}
			if i > 1000 && i < len(content)-500 {
				i += 12
			}
		}
	}
}

// Verify must detect every flipped bit that changes the archive's content. It may miss one in gzip's own metadata, such as the timestamp.
func TestVerifyDetectsFlippedBitsInAnArchive(t *testing.T) {
	s := newSample(t, 1)
	plain := unzip(t, s.content)
	for i := range sampleOffsets(s.content) {
		content := bytes.Clone(s.content)
		content[i] ^= 1 << (i % 8)
		_, err := backup.Verify(bytes.NewReader(content))
		if err == nil && bytes.Equal(unzip(t, content), plain) {
			continue
		}
		if !errors.Is(err, backup.ErrDamaged) && !errors.Is(err, backup.ErrNoBackup) {
			t.Fatalf("with byte %d, bit %d flipped: err = %v, want ErrDamaged or ErrNoBackup", i, i%8, err)
		}
	}
}

func TestVerifyDetectsATruncatedArchive(t *testing.T) {
	s := newSample(t, 1)
	for n := range sampleOffsets(s.content) {
		_, err := backup.Verify(bytes.NewReader(s.content[:n]))
		if n < 2 && errors.Is(err, backup.ErrNoBackup) {
			continue
		}
		if !errors.Is(err, backup.ErrDamaged) || (!strings.Contains(err.Error(), "cut short") && !strings.Contains(err.Error(), "missing")) {
			t.Fatalf("truncated to %d bytes: err = %v, want ErrDamaged that reports the truncation", n, err)
		}
	}
	broken := errors.New("the disk broke")
	_, err := backup.Verify(io.MultiReader(bytes.NewReader(s.content[:200]), iotest.ErrReader(broken)))
	if !errors.Is(err, broken) || errors.Is(err, backup.ErrDamaged) {
		t.Errorf("with a failing reader: err = %v, want the reader's error and not ErrDamaged", err)
	}
}

func TestArchiveWithAlteredOrUnexpectedEntriesIsRefused(t *testing.T) {
	s, other := newSample(t, 2), newSample(t, 3)
	meta := func(change func(*backup.Meta)) func([]entry) []entry {
		return func(e []entry) []entry {
			var m backup.Meta
			if err := json.Unmarshal(e[0].content, &m); err != nil {
				t.Fatal(err)
			}
			change(&m)
			var err error
			e[0].content, err = json.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			return fixSums(e)
		}
	}
	text := func(old, new string) func([]entry) []entry {
		return func(e []entry) []entry {
			e[0].content = bytes.Replace(e[0].content, []byte(old), []byte(new), 1)
			return fixSums(e)
		}
	}
	renamed := func(i int, name string) func([]entry) []entry {
		return func(e []entry) []entry { e[i].Name = name; return fixSums(e) }
	}
	extra := func(h tar.Header, content string) entry {
		h.Mode = 0o600
		return entry{h, []byte(content)}
	}
	theirs := unpack(t, other.content)
	for name, test := range map[string]struct {
		change func([]entry) []entry
		want   error
		says   string
	}{
		"as it is": {func(e []entry) []entry { return e }, nil, ""},
		"a changed state": {
			func(e []entry) []entry { e[5].content[30] ^= 1; return e }, backup.ErrDamaged, "state.snap does not match its checksum",
		},
		"a changed keyring": {
			func(e []entry) []entry { e[2].content[30] ^= 1; return e }, backup.ErrDamaged, "keyrings/control does not match",
		},
		"a changed keyring, summed": {func(e []entry) []entry { e[2].content[30] ^= 1; return fixSums(e) }, crypto.ErrDamagedKeyring, ""},
		"a changed state, summed": {
			func(e []entry) []entry { e[5].content[30] ^= 1; return fixSums(e) }, backup.ErrForged,
			"does not match the content",
		},
		"another index":                {meta(func(m *backup.Meta) { m.Index++ }), backup.ErrForged, ""},
		"another cluster":              {meta(func(m *backup.Meta) { m.Cluster = "c2" }), crypto.ErrDamagedKeyring, ""},
		"a later time":                 {meta(func(m *backup.Meta) { m.Time = m.Time.Add(time.Hour) }), backup.ErrForged, ""},
		"the state of another archive": {func(e []entry) []entry { e[5].content = theirs[5].content; return fixSums(e) }, backup.ErrForged, ""},
		"the seal of another archive":  {func(e []entry) []entry { e[6].content = theirs[6].content; return fixSums(e) }, backup.ErrForged, ""},
		"the sums of another archive":  {func(e []entry) []entry { e[6].content = theirs[6].content; return e }, backup.ErrDamaged, "checksum"},
		"no seal": {
			func(e []entry) []entry { e[6].content = e[6].content[:bytes.IndexByte(e[6].content, '#')]; return e }, backup.ErrDamaged, "one seal",
		},
		"two seals": {
			func(e []entry) []entry { e[6].content = append(e[6].content, "# seal QQ==\n"...); return e }, backup.ErrDamaged, "one seal",
		},
		"a sum more": {
			func(e []entry) []entry { e[6].content = append([]byte("00  x\n"), e[6].content...); return e }, backup.ErrDamaged, "",
		},
		"no sums": {func(e []entry) []entry { return e[:6] }, backup.ErrDamaged, "SHA256SUMS is missing"},
		"no state": {
			func(e []entry) []entry { return append(e[:5:5], e[6]) }, backup.ErrDamaged, `"SHA256SUMS" where state.snap`,
		},
		"no keyring": {
			func(e []entry) []entry { return append(e[:2:2], e[3:]...) }, backup.ErrDamaged, "where keyrings/control",
		},
		"an entry twice": {func(e []entry) []entry { return append(e[:1:1], e...) }, backup.ErrDamaged, ""},
		"an entry more": {
			func(e []entry) []entry { return append(e, extra(tar.Header{Name: "more"}, "x")) }, backup.ErrDamaged, `unexpected entry "more"`,
		},
		"another order":    {func(e []entry) []entry { e[2], e[3] = e[3], e[2]; return fixSums(e) }, backup.ErrDamaged, "was expected"},
		"a path upwards":   {renamed(2, "../keyrings/control"), backup.ErrDamaged, "was expected"},
		"an absolute path": {renamed(0, "/meta.json"), backup.ErrDamaged, "was expected"},
		"a link": {func(e []entry) []entry {
			e[0] = extra(tar.Header{Name: "meta.json", Typeflag: tar.TypeSymlink, Linkname: "/etc/passwd"}, "")
			return e
		}, backup.ErrDamaged, "not a regular file"},
		"a directory": {func(e []entry) []entry {
			e[0] = extra(tar.Header{Name: "meta.json", Typeflag: tar.TypeDir}, "")
			return e
		}, backup.ErrDamaged, ""},
		"pax": {func(e []entry) []entry {
			e[0].Format, e[0].PAXRecords = tar.FormatPAX, map[string]string{"SALLYPORT.x": "y"}
			return e
		}, backup.ErrDamaged, "not a regular file"},
		"a large meta": {
			func(e []entry) []entry { e[0].content = bytes.Repeat([]byte(" "), 2<<20); return e }, backup.ErrDamaged, "more than the",
		},
		"a large keyring": {func(e []entry) []entry { e[2].content = make([]byte, 1<<20); return e }, backup.ErrDamaged, "more than the"},
		"a later format": {
			meta(func(m *backup.Meta) { m.Format = 3 }), format.ErrVersion, "later version of sallyport (format 3; this version knows 2)",
		},
		"no format":        {text(`"format": 2`, `"other": 1`), backup.ErrNoBackup, "names no format"},
		"no JSON":          {func(e []entry) []entry { e[0].content = []byte("{"); return e }, backup.ErrDamaged, "meta.json"},
		"an unknown field": {text(`"format": 2`, `"format": 2, "more": 1`), format.ErrVersion, "more"},
		"a repeated field": {text(`"index"`, `"cluster": "c1", "index"`), backup.ErrDamaged, "cluster"},
		"a keyring twice": {
			meta(func(m *backup.Meta) { m.Keyrings = append(m.Keyrings, m.Keyrings[2]) }), backup.ErrDamaged, "listed twice",
		},
		"no keyrings": {meta(func(m *backup.Meta) { m.Keyrings = nil }), backup.ErrDamaged, "0 keyrings"},
		"no control":  {meta(func(m *backup.Meta) { m.Keyrings = m.Keyrings[1:] }), backup.ErrDamaged, `"control" is missing`},
		"a keyring that climbs": {
			meta(func(m *backup.Meta) { m.Keyrings[1].Name = "data/../../x" }), backup.ErrDamaged,
			"not a valid keyring name",
		},
		"too many keyrings": {meta(func(m *backup.Meta) {
			for i := range 2000 {
				m.Keyrings = append(m.Keyrings, backup.ArchivedKeyring{Name: fmt.Sprintf("z%04d", i), Keys: []uint32{1}})
			}
		}), backup.ErrDamaged, "keyrings"},
	} {
		t.Run(name, func(t *testing.T) {
			entries := unpack(t, s.content)
			err := s.open(pack(t, test.change(entries)))
			if (test.want == nil && err != nil) || !errors.Is(err, test.want) {
				t.Fatalf("got %v, want %v", err, test.want)
			}
			if err != nil && !strings.Contains(err.Error(), test.says) {
				t.Errorf("err = %v, want it to contain %q", err, test.says)
			}
		})
	}
}

func TestDecompressionBombIsRefused(t *testing.T) {
	var out bytes.Buffer
	zipped := gzip.NewWriter(&out)
	to := tar.NewWriter(zipped)
	if err := to.WriteHeader(&tar.Header{Format: tar.FormatUSTAR, Name: "meta.json", Mode: 0o600, Size: 1 << 32}); err != nil {
		t.Fatal(err)
	}
	zero := make([]byte, 1<<20)
	for range 64 {
		if _, err := to.Write(zero); err != nil {
			t.Fatal(err)
		}
	}
	if err := zipped.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := backup.Verify(&out); !errors.Is(err, backup.ErrDamaged) || !strings.Contains(err.Error(), "more than the") {
		t.Errorf("got error %v, want ErrDamaged for an oversized entry", err)
	}
}

func TestArchiveValuesThatCannotBeDecryptedAreListedInTheError(t *testing.T) {
	s := newSample(t, 3)
	other := crypto.Binding{Kind: "other", ID: "other", Generation: 1}
	sealed := map[string][]byte{}
	for _, k := range s.rings {
		var err error
		sealed[k.Name()], err = k.Seal(crypto.SecretString("x"), other)
		if err != nil {
			t.Fatal(err)
		}
	}
	id := raftfsm.CredentialID("u1", raftfsm.SubjectGateway)
	c, _ := s.state.Read().Credential(id)
	s.apply(t, &raftfsm.Reseal{
		Place: raftfsm.SealedCredential, ID: id, Slot: "eu", Old: sha256.Sum256(c.Sealed["eu"]), New: sealed[raftfsm.KeyringData("eu")],
		Generation: 1,
	})
	secretID := raftfsm.IdentityProviderSecret("corp")
	secret, _ := s.state.Read().Secret(secretID)
	s.apply(t, &raftfsm.Reseal{
		Place: raftfsm.SealedSecret, ID: secretID, Old: sha256.Sum256(secret.Sealed), New: sealed[raftfsm.KeyringControl], Generation: 1,
	})
	if err := s.open(s.write(t)); err == nil ||
		!strings.Contains(err.Error(), "2 values do not open: [secret idp/corp credential u1:gateway for region eu]") {
		t.Errorf("got error %v, want the two corrupt values to be listed", err)
	}
}

// An intact archive with an unknown format number or field must be reported as written by a later version of Sallyport. If the archive is
// also corrupt, the corruption must be reported instead.
func TestArchivesOfALaterVersionAreRefused(t *testing.T) {
	replace := func(at int, old, new string) func([]entry) {
		return func(e []entry) { e[at].content = bytes.Replace(e[at].content, []byte(old), []byte(new), 1) }
	}
	for name, test := range map[string]struct {
		change func([]entry)
		says   string
	}{
		"archive": {
			replace(0, `"format": 2`, `"format": 3`), "the archive was written by a later version of sallyport (format 3; this version knows 2)",
		},
		"field of meta": {replace(0, `"format": 2`, `"format": 2, "zone": "a"`), "meta.json was written by a later version of sallyport"},
		"type in meta":  {replace(0, `"node": "n1"`, `"node": {"id": "n1"}`), "meta.json was written by a later version of sallyport"},
		"keyring": {
			func(e []entry) { e[2].content[0]++ },
			`keyring "control": the encrypted data was written by a later version of sallyport (format 2; this version knows 1)`,
		},
		"state": {
			replace(5, "state-2\n", "state-3\n"), "was written by a later version of sallyport (format 3; this version knows 2)",
		},
		"value in a state": {nil, "was written by a later version of sallyport (format 2; this version knows 1)"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSample(t, 1)
			var content []byte
			if test.change != nil {
				entries := unpack(t, s.content)
				test.change(entries)
				content = pack(t, s.seal(t, entries))
			} else {
				id := raftfsm.IdentityProviderSecret("corp")
				secret, _ := s.state.Read().Secret(id)
				later := bytes.Clone(secret.Sealed)
				later[0]++
				s.apply(t, &raftfsm.Reseal{Place: raftfsm.SealedSecret, ID: id, Old: sha256.Sum256(secret.Sealed), New: later, Generation: 1})
				content = s.write(t)
			}
			err := s.open(content)
			if !errors.Is(err, format.ErrVersion) || errors.Is(err, backup.ErrDamaged) || !strings.Contains(err.Error(), test.says) {
				t.Errorf("err = %v, want ErrVersion that says %q", err, test.says)
			}
			content[len(content)-6] ^= 1 // Corrupt the gzip checksum, which is in the last 8 bytes of the archive.
			if err := s.open(content); !errors.Is(err, backup.ErrDamaged) || errors.Is(err, format.ErrVersion) {
				t.Errorf("a corrupt archive of a later version: err = %v, want ErrDamaged and not ErrVersion", err)
			}
		})
	}
}

func TestWritingAnArchiveReturnsTheErrorOfTheDestination(t *testing.T) {
	s := newSample(t, 1)
	full := errors.New("full")
	for n := range 3 {
		err := s.writer(t).Write(&failing{left: n * 200, err: full})
		if !errors.Is(err, full) {
			t.Errorf("with a writer that fails after %d bytes: err = %v, want the writer's error", n*200, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := backup.NewWriter(ctx, backup.Content{
		Snapshot: s.state.Snapshot(), View: s.state.Read(), Keyrings: s.rings, KEK: s.kek, Node: "n1", Time: time.Now(),
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("with a cancelled context: err = %v, want context.Canceled", err)
	}
	empty, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := backup.NewWriter(t.Context(), backup.Content{Snapshot: empty.Snapshot(), View: empty.Read(), KEK: s.kek}); err == nil {
		t.Error("NewWriter accepted a state without a cluster")
	}
}

type failing struct {
	left int
	err  error
}

func (f *failing) Write(p []byte) (int, error) {
	f.left -= len(p)
	if f.left < 0 {
		return 0, f.err
	}
	return len(p), nil
}

func FuzzVerify(f *testing.F) {
	s := newSample(f, 2)
	f.Add(s.content)
	f.Add(s.content[:100])
	f.Add([]byte("\x1f\x8b"))
	f.Fuzz(func(t *testing.T, content []byte) {
		a, err := backup.Verify(bytes.NewReader(content))
		if err != nil {
			if !errors.Is(err, backup.ErrDamaged) && !errors.Is(err, backup.ErrNoBackup) {
				t.Fatalf("Verify = %v, want ErrDamaged or ErrNoBackup", err)
			}
			return
		}
		if err := s.open(content); err == nil && a.Meta.Cluster != "c1" {
			t.Fatal("an archive of another cluster opens")
		}
	})
}

// FuzzEntries fuzzes the files inside an archive and then repairs their checksums. FuzzVerify cannot reach the parsers of those files,
// because its inputs already fail the checksum test.
func FuzzEntries(f *testing.F) {
	s := newSample(f, 2)
	whole := unpack(f, s.content)
	for i, e := range whole {
		f.Add(uint8(i), e.content)
	}
	f.Fuzz(func(t *testing.T, i uint8, content []byte) {
		entries := unpack(t, s.content)
		at := int(i) % len(entries)
		same := bytes.Equal(entries[at].content, content)
		entries[at].content = content
		if at != len(entries)-1 {
			entries = fixSums(entries)
		}
		if err := s.open(pack(t, entries)); err == nil && !same {
			t.Fatalf("a change to entry %s was not detected", entries[at].Name)
		}
	})
}

func BenchmarkArchive(b *testing.B) {
	const records = 100_000
	s := newSample(b, records)
	b.Run("prepare", func(b *testing.B) {
		for b.Loop() {
			s.writer(b)
		}
	})
	b.Run("write", func(b *testing.B) {
		w := s.writer(b)
		b.SetBytes(int64(len(s.content)))
		b.ReportAllocs()
		for b.Loop() {
			if err := w.Write(io.Discard); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("verify", func(b *testing.B) {
		b.SetBytes(int64(len(s.content)))
		b.ReportAllocs()
		for b.Loop() {
			if _, err := backup.Verify(bytes.NewReader(s.content)); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("open all", func(b *testing.B) {
		for b.Loop() {
			if err := s.open(s.content); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("restore", func(b *testing.B) {
		ctx := testContext(b)
		n := bootstrapMember(ctx, b, "n1", "eu")
		sent := wrapFor(b, s.content, s.kek, n)
		for b.Loop() {
			if got := n.restore(ctx, s.content, cluster.RestoreOptions{Keyrings: sent}); got.Records.Credentials != records || len(got.Lost) > 0 {
				b.Fatalf("restored %+v, want all credentials and none lost", got.Records)
			}
		}
	})
}

type writeCounter int

func (c *writeCounter) Write(p []byte) (int, error) {
	*c++
	return len(p), nil
}

func TestSmallArchiveIsBufferedIntoASingleWrite(t *testing.T) {
	var writes writeCounter
	if err := newSample(t, 100).writer(t).Write(&writes); err != nil || writes != 1 {
		t.Errorf("a small archive took %d writes (error %v), want 1", writes, err)
	}
}
