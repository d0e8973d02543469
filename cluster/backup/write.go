package backup

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Content is the input for an archive.
type Content struct {
	// Snapshot and View must be at the same index.
	Snapshot *raftfsm.Snapshot
	View     raftfsm.View
	// Keyrings must include every keyring of the state.
	Keyrings []*crypto.Keyring
	// KEK is the key-encryption key of Node.
	KEK     *crypto.KEK
	Node    string // the node that makes the archive
	Version string // the version of the binary
	Time    time.Time
	// WrappedKEK is KEK as encrypted by a key management service, if one is used.
	WrappedKEK string
}

// Writer writes one archive.
type Writer struct {
	meta     Meta
	metaText []byte
	wrapped  map[string][]byte // the encrypted keys and keyrings, by the name of their entry
	snapshot *raftfsm.Snapshot
	size     int64 // the snapshot's size in bytes
	control  *crypto.Keyring
}

// NewWriter prepares an archive. It encodes the snapshot once just to measure it, because a tar header needs the size in advance.
func NewWriter(ctx context.Context, c Content) (*Writer, error) {
	w := &Writer{snapshot: c.Snapshot, wrapped: map[string][]byte{}}
	if err := w.prepare(ctx, c); err != nil {
		return nil, fmt.Errorf("create a backup: %w", err)
	}
	return w, nil
}

func (w *Writer) prepare(ctx context.Context, c Content) error {
	cluster, ok := c.View.Cluster()
	if !ok {
		return errors.New("this node knows of no cluster yet")
	}
	if c.View.Index() != c.Snapshot.Index() {
		return fmt.Errorf("the snapshot is at index %d, but the view at %d", c.Snapshot.Index(), c.View.Index())
	}
	w.meta = Meta{
		Format: FormatAllVoters, Cluster: cluster.ID, Incarnation: cluster.Incarnation, Index: c.View.Index(), Records: CountRecords(c.View),
		Time: c.Time.UTC().Truncate(time.Second), Node: c.Node, Version: c.Version, KEK: c.KEK.ID(), WrappedKEK: c.WrappedKEK,
		Exposed: keyrings.HasValuesForRemovedVoter(c.View),
	}
	if err := w.wrapKeyrings(c); err != nil {
		return err
	}
	if err := w.meta.validate(); err != nil {
		return err
	}
	var err error
	w.metaText, err = json.MarshalIndent(w.meta, "", "  ")
	if err != nil {
		return err
	}
	w.metaText = append(w.metaText, '\n')
	size := &counter{ctx: ctx}
	if err := w.snapshot.Write(size); err != nil {
		return err
	}
	w.size = size.n
	if w.size > maxState {
		return fmt.Errorf("the state has %d bytes, more than the %d that an archive can hold", w.size, maxState)
	}
	return nil
}

// Meta returns the archive's metadata.
func (w *Writer) Meta() Meta { return w.meta }

// Write streams the archive, in memory that does not grow with the state.
func (w *Writer) Write(to io.Writer) error {
	if err := w.write(to); err != nil {
		return fmt.Errorf("write a backup: %w", err)
	}
	return nil
}

func (w *Writer) write(to io.Writer) error {
	// gzip writes as little as 240 bytes at a time, and each write to a connection costs a frame.
	buffered := bufio.NewWriterSize(to, 1<<20)
	// Choose the fastest level, because most of the content is ciphertext and hashes, which do not compress. This package's
	// encoder passes over such data faster than the standard library's, which reads the result.
	zipped, err := gzip.NewWriterLevel(buffered, gzip.BestSpeed)
	if err != nil {
		return err
	}
	out := &entryWriter{tar: tar.NewWriter(zipped), time: w.meta.Time}
	if err := out.add(nameMeta, w.metaText); err != nil {
		return err
	}
	for _, name := range w.meta.keyEntries() {
		if err := out.add(name, w.wrapped[name]); err != nil {
			return err
		}
	}
	if err := out.stream(nameState, w.size, w.snapshot.Write); err != nil {
		return err
	}
	sealed, err := w.control.Seal(crypto.NewSecret(digest(out.sums.Bytes())), w.meta.sealBinding())
	if err != nil {
		return err
	}
	sums := append(out.sums.Bytes(), sealMark+base64.StdEncoding.EncodeToString(sealed)+"\n"...)
	if err := out.add(nameSums, sums); err != nil {
		return err
	}
	return errors.Join(out.tar.Close(), zipped.Close(), buffered.Flush())
}

func digest(text []byte) []byte {
	sum := sha256.Sum256(text)
	return sum[:]
}

// entryWriter writes tar entries and collects their checksums.
type entryWriter struct {
	tar  *tar.Writer
	time time.Time
	sums bytes.Buffer
}

func (e *entryWriter) add(name string, content []byte) error {
	return e.stream(name, int64(len(content)), func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

func (e *entryWriter) stream(name string, size int64, write func(io.Writer) error) error {
	head := &tar.Header{Format: tar.FormatUSTAR, Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o600, ModTime: e.time}
	if err := e.tar.WriteHeader(head); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	sum := sha256.New()
	if err := write(io.MultiWriter(e.tar, sum)); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	// Flush fails if fewer bytes were written than the header announced.
	if err := e.tar.Flush(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	e.sums.WriteString(sumLine(sum, name))
	return nil
}

func sumLine(sum hash.Hash, name string) string { return fmt.Sprintf("%x  %s\n", sum.Sum(nil), name) }

// counter counts the bytes written to it, and fails once ctx ends.
type counter struct {
	ctx context.Context
	n   int64
}

// Write implements io.Writer.
func (c *counter) Write(p []byte) (int, error) {
	c.n += int64(len(p))
	return len(p), context.Cause(c.ctx)
}
