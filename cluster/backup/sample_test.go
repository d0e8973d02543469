package backup_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// sample is a backup archive of a small cluster state, together with the keys that decrypt it.
type sample struct {
	kek     *crypto.KEK
	state   *raftfsm.State
	control *crypto.Keyring
	rings   []*crypto.Keyring
	content []byte
}

func newSample(t testing.TB, records int) *sample {
	t.Helper()
	s := &sample{kek: newKEK(t)}
	var err error
	s.state, err = raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	key, err := crypto.NewWrapKey()
	if err != nil {
		t.Fatal(err)
	}
	stored, open, err := keyrings.First("n1", "eu", key.Public())
	if err != nil {
		t.Fatal(err)
	}
	s.control = open[raftfsm.KeyringControl]
	for _, k := range open {
		s.rings = append(s.rings, k)
	}
	s.apply(t, &raftfsm.SetCluster{
		Cluster: raftfsm.Cluster{ID: "c1"}, Keyrings: stored,
		Node: raftfsm.Node{ID: "n1", Role: raftfsm.RoleVoter, Region: "eu", ClusterAddr: "n1:7443", WrapKey: key.Public(), Level: raftfsm.Level},
	})
	secret, err := s.control.Seal(crypto.SecretString("a client secret"), keyrings.SecretBinding(raftfsm.IdentityProviderSecret("corp"), 1))
	if err != nil {
		t.Fatal(err)
	}
	s.apply(t, &raftfsm.PutIdentityProvider{
		Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example", SecretGeneration: 1}, Secret: secret,
	})
	data := open[raftfsm.KeyringData("eu")]
	for i := range records {
		name := fmt.Sprintf("u%d", i)
		id := raftfsm.CredentialID(name, raftfsm.SubjectGateway)
		s.apply(t, &raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, URL: "https://u.example", Grant: raftfsm.GrantClientCredentials}})
		sealed, err := data.Seal(crypto.SecretString("a token of some length, such as they are"), crypto.CredentialBinding(id, 1))
		if err != nil {
			t.Fatal(err)
		}
		s.apply(t, &raftfsm.PutCredential{Credential: raftfsm.Credential{
			ID: id, Upstream: name, Subject: raftfsm.SubjectGateway, Grant: raftfsm.GrantClientCredentials, State: raftfsm.CredentialActive,
			Generation: 1,
			Sealed:     map[string][]byte{"eu": sealed}, UpstreamIndex: s.state.Applied(),
		}})
	}
	s.content = s.write(t)
	return s
}

func (s *sample) apply(t testing.TB, c raftfsm.Command) {
	t.Helper()
	data, err := raftfsm.Encode(c, raftfsm.RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	res, err := s.state.Apply(s.state.Applied()+1, data)
	if err = errors.Join(err, res.Err); err != nil {
		t.Fatalf("apply %T: %v", c, err)
	}
}

func (s *sample) writer(t testing.TB) *backup.Writer {
	t.Helper()
	w, err := backup.NewWriter(context.Background(), backup.Content{
		Snapshot: s.state.Snapshot(), View: s.state.Read(), Keyrings: s.rings, KEK: s.kek, Node: "n1", Version: "test",
		Time: time.Unix(1_800_000_000, 0),
	})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func (s *sample) write(t testing.TB) []byte {
	t.Helper()
	var out bytes.Buffer
	if err := s.writer(t).Write(&out); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// entry is an entry of a tar file.
type entry struct {
	tar.Header
	content []byte
}

func unpack(t testing.TB, content []byte) (entries []entry) {
	t.Helper()
	zipped, err := gzip.NewReader(bytes.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	in := tar.NewReader(zipped)
	for {
		head, err := in.Next()
		if errors.Is(err, io.EOF) {
			return entries
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}
		entries = append(entries, entry{*head, text})
	}
}

func unzip(t testing.TB, content []byte) []byte {
	t.Helper()
	zipped, err := gzip.NewReader(bytes.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	plain, err := io.ReadAll(zipped)
	if err != nil {
		t.Fatal(err)
	}
	return plain
}

func pack(t testing.TB, entries []entry) []byte {
	t.Helper()
	var out bytes.Buffer
	zipped := gzip.NewWriter(&out)
	to := tar.NewWriter(zipped)
	for _, e := range entries {
		e.Size = int64(len(e.content))
		if err := to.WriteHeader(&e.Header); err != nil {
			t.Fatal(err)
		}
		if _, err := to.Write(e.content); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(to.Close(), zipped.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// fixSums recomputes the archive's checksum file after a test has altered an entry, as an attacker could. It does not update the seal that
// authenticates the checksums, because that takes the cluster's key.
func fixSums(entries []entry) []entry {
	last := len(entries) - 1
	_, seal, _ := bytes.Cut(entries[last].content, []byte("# seal "))
	var text bytes.Buffer
	for _, e := range entries[:last] {
		fmt.Fprintf(&text, "%x  %s\n", sha256.Sum256(e.content), e.Name)
	}
	text.WriteString("# seal ")
	text.Write(seal)
	entries[last].content = text.Bytes()
	return entries
}

// seal recomputes the archive's checksums and authenticates them with the cluster's key, so that altered entries pass as genuine.
func (s *sample) seal(t testing.TB, entries []entry) []entry {
	t.Helper()
	last := &fixSums(entries)[len(entries)-1]
	lines, _, _ := bytes.Cut(last.content, []byte("# seal "))
	sum := sha256.Sum256(lines)
	sealed, err := s.control.Seal(crypto.NewSecret(sum[:]), crypto.Binding{Kind: "backup", ID: "c1", Generation: s.state.Applied()})
	if err != nil {
		t.Fatal(err)
	}
	last.content = fmt.Appendf(lines, "# seal %s\n", base64.StdEncoding.EncodeToString(sealed))
	return entries
}

// open verifies, decrypts and loads the archive in content, and returns the first error.
func (s *sample) open(content []byte) error {
	a, err := backup.Verify(bytes.NewReader(content))
	if err != nil {
		return err
	}
	keys, err := a.Unwrap(s.kek)
	if err != nil {
		return err
	}
	if err := a.Authenticate(keys); err != nil {
		return err
	}
	state, err := a.Load(bytes.NewReader(content))
	if err != nil {
		return err
	}
	got, err := keys.OpenAll(state.Read())
	if err == nil && got.Failed > 0 {
		err = fmt.Errorf("%d values do not open: %s", got.Failed, got.Damaged)
	}
	return err
}
