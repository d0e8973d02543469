package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/transport"
)

// ForNode returns a client for another node of the same cluster, with the same token.
func (c *Client) ForNode(origin string) *Client {
	return &Client{origin: strings.TrimSuffix(origin, "/"), token: c.token, transport: c.transport}
}

// SaveBackup streams a backup to w and through verify, which knows the format of archives. After an error, the data in w is not a usable
// backup.
func (c *Client) SaveBackup(ctx context.Context, w io.Writer, verify wire.BackupVerifier) (wire.BackupMeta, error) {
	return c.getBackup(ctx, w, verify, nil)
}

// DownloadBackup is like SaveBackup, but the cluster counts the backup only after ConfirmBackup.
func (c *Client) DownloadBackup(ctx context.Context, w io.Writer, verify wire.BackupVerifier) (wire.BackupMeta, error) {
	return c.getBackup(ctx, w, verify, http.Header{wire.HeaderWillConfirm: {"true"}})
}

// ConfirmBackup tells the cluster that an archive has been stored.
func (c *Client) ConfirmBackup(ctx context.Context, archive wire.BackupMeta) error {
	if len(archive.Voters) == 0 { // a cluster that writes the older format records no backups, and may not know the request
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return c.sendNoContent(ctx, request{method: http.MethodPost, path: wire.PathBackupConfirm})
}

func (c *Client) getBackup(ctx context.Context, w io.Writer, verify wire.BackupVerifier, header http.Header) (wire.BackupMeta, error) {
	resp, err := c.send(transport.WithLargeDownload(ctx), request{method: http.MethodGet, path: wire.PathBackup, header: header})
	if err != nil {
		return wire.BackupMeta{}, err
	}
	defer resp.Body.Close()
	archive := io.TeeReader(resp.Body, w)
	meta, err := verify(bufio.NewReaderSize(archive, 256<<10))
	if err != nil {
		return meta, fmt.Errorf("verify the downloaded backup: %w", err)
	}
	if _, err := io.Copy(io.Discard, archive); err != nil { // a verifier that stops early must not cut the backup
		return meta, fmt.Errorf("download the backup: %w", err)
	}
	return meta, nil
}

// RestoreTarget asks which node accepts restores.
func (c *Client) RestoreTarget(ctx context.Context) (wire.RestoreTarget, error) {
	return get[wire.RestoreTarget](ctx, c, wire.PathRestore, nil)
}

// Leader returns a client whose restores reach the leader, and the leader's description, with the public key for which the backup's keys
// are encrypted. Nodes forward restores, so the client is c itself unless the node runs an older version.
func (c *Client) Leader(ctx context.Context) (*Client, wire.RestoreTarget, error) {
	target, err := c.RestoreTarget(ctx)
	if err != nil || target.Here {
		return c, target, err
	}
	leader := c.ForNode(target.URL)
	here, err := leader.RestoreTarget(ctx)
	if IsNotFound(err) {
		return nil, here, fmt.Errorf(
			"the leader, %s, does not serve the admin API at %s: give the address of its admin API with --addr", target.Leader, target.URL,
		)
	}
	if err != nil {
		return nil, here, fmt.Errorf("contact the leader, %s, for the restore: %w", target.Leader, err)
	}
	if !here.Here {
		return nil, here, fmt.Errorf("the leader has changed from %s to %s: repeat the command", target.Leader, here.Leader)
	}
	return leader, here, nil
}

// Restore replaces the cluster's state with an archive. keyrings holds the archive's keys, encrypted for the node's public key, and may be
// nil if the node can decrypt the archive itself.
func (c *Client) Restore(
	ctx context.Context, source wire.BackupSource, keyrings map[string][]byte, keepTokens bool,
) (wire.Restored, error) {
	return c.restore(ctx, source, keyrings, url.Values{"keepTokens": {strconv.FormatBool(keepTokens)}})
}

// DryRunRestore is a dry run of Restore.
func (c *Client) DryRunRestore(
	ctx context.Context, source wire.BackupSource, keyrings map[string][]byte, keepTokens bool,
) (wire.Restored, error) {
	return c.restore(ctx, source, keyrings, url.Values{"keepTokens": {strconv.FormatBool(keepTokens)}, "dryRun": {"true"}})
}

func (c *Client) restore(
	ctx context.Context, source wire.BackupSource, keyrings map[string][]byte, query url.Values,
) (out wire.Restored, err error) {
	form := multipart.NewWriter(nil)
	openBody := func() (io.ReadCloser, error) { return restoreBody(source, keyrings, form.Boundary()) }
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.origin+wire.PathRestore+"?"+query.Encode(), nil)
	if err != nil {
		return out, fmt.Errorf("build the request: %w", err)
	}
	r.Body, err = openBody()
	if err != nil {
		return out, err
	}
	defer r.Body.Close()
	r.GetBody = openBody
	r.Header.Set("Content-Type", form.FormDataContentType())
	r.Header.Set("Accept", "application/json")
	c.authorize(r)
	resp, err := c.transport.RoundTrip(r)
	if err != nil && (query.Has("dryRun") || errors.Is(err, ErrNotSent)) {
		return out, fmt.Errorf("send the archive to the node at %s: %w", c.origin, err)
	}
	if err != nil {
		return out, fmt.Errorf(
			"send the archive to the node at %s; whether it was restored is not known, so check `sallyport node status`: %w", c.origin,
			err,
		)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return out, responseError(resp)
	}
	return out, decode(resp.Body, &out)
}

// restoreBody streams the body of a restore request. Closing it closes the archive.
func restoreBody(source wire.BackupSource, keyrings map[string][]byte, boundary string) (io.ReadCloser, error) {
	body, in := io.Pipe()
	form := multipart.NewWriter(in)
	if err := form.SetBoundary(boundary); err != nil {
		return nil, err
	}
	archive, err := source()
	if err != nil {
		return nil, err
	}
	task.Go(func() {
		defer archive.Close()
		in.CloseWithError(task.Run(func() error { return writeRestore(form, archive, keyrings) }))
	})
	return body, nil
}

func writeRestore(form *multipart.Writer, archive io.Reader, keyrings map[string][]byte) error {
	if len(keyrings) > 0 {
		part, err := form.CreateFormField(wire.PartKeyrings)
		if err != nil {
			return err
		}
		if err := json.NewEncoder(part).Encode(keyrings); err != nil {
			return err
		}
	}
	part, err := form.CreateFormFile(wire.PartArchive, "archive.tar.gz")
	if err != nil {
		return err
	}
	if _, err := io.Copy(part, archive); err != nil {
		return fmt.Errorf("read the archive: %w", err)
	}
	return form.Close()
}

// TryRefreshTokens allows one trial of each single-use refresh token that may be spent. A dry run only counts them.
func (c *Client) TryRefreshTokens(ctx context.Context, isDryRun bool) (wire.RefreshTrials, error) {
	return fetch[wire.RefreshTrials](ctx, c, request{
		method: http.MethodPost, path: wire.PathRefreshTrials, query: url.Values{"dryRun": {strconv.FormatBool(isDryRun)}},
	})
}
