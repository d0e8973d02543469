package admin

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestDownloadedBackupCountsAsSavedUnlessAConfirmationWillFollow(t *testing.T) {
	b := newBench(t)
	path := filepath.Join(t.TempDir(), "kek")
	if err := crypto.CreateKEKFile(path); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		method, path, willConfirm string
		counts                    bool
	}{{"GET", wire.PathBackup, "false", true}, {"GET", wire.PathBackup, "true", false}, {"POST", wire.PathBackupConfirm, "false", true}} {
		b.cluster.asked = []string{"kek " + path}
		b.do(wire.RoleOwner, c.method, c.path, "", wire.HeaderWillConfirm, c.willConfirm)
		if slices.Contains(b.cluster.asked, "record the backup") != c.counts {
			t.Errorf("%+v: the cluster was asked %q", c, b.cluster.asked)
		}
	}
}
