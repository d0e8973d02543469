package wire

import (
	"context"
	"io"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Backups creates and restores backups of the cluster's state.
type Backups interface {
	// RecordBackup commits that a backup has been completed just now.
	RecordBackup(ctx context.Context) error
	// Backup prepares an archive of everything that was committed before the call.
	Backup(ctx context.Context) (*backup.Writer, error)
	Restore(ctx context.Context, archive io.Reader, o cluster.RestoreOptions) (cluster.Restored, error)
	RestoreTarget() (cluster.RestoreTarget, error)
}

// RevokeRequest is a request to revoke a subject's access, with the reason and the requester.
type RevokeRequest struct {
	Kind                raftfsm.SubjectKind
	Subject, Reason, By string
	// Record is the template for the audit record. It names the requester, and may set Change to override "revoke".
	Record audit.Record
	// SignOut marks the logout of an admin token. Unlike a revocation, it lets the token's uncommitted changes take effect.
	SignOut bool
	// AsideUntil, Suspends and IsRoutine are as in raftfsm.Revocation.
	AsideUntil int64
	Suspends   bool
	IsRoutine  bool
	// Wait makes the call block until every node has either confirmed the revocation or been cut off for so long that it refuses calls.
	Wait bool
}

// Ended is the result of a request to revoke access: the revocation's id and progress.
type Ended struct {
	revocation.Progress
	ID string
	// Recorded is false if the audit log could not be written.
	Recorded bool
}

// ListedTool is a tool as an upstream has just listed it.
type ListedTool struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
	ReadOnly    bool   `json:"readOnly,omitempty"`
	Destructive bool   `json:"destructive,omitempty"`
}

// RefusedListError is the failure of Config.ListTools if the upstream or its token endpoint has given a reason.
type RefusedListError struct {
	Err error
	// Refusal is that of the list's audit record. It is not part of the message, because not every administrator may read it.
	Refusal string
}

func (e *RefusedListError) Error() string { return e.Err.Error() }
