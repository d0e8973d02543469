package backup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// wrapKeyrings prepares the archive's entries for keys and keyrings.
func (w *Writer) wrapKeyrings(c Content) error {
	rings := slices.SortedFunc(slices.Values(c.Keyrings), func(a, b *crypto.Keyring) int { return strings.Compare(a.Name(), b.Name()) })
	i := slices.IndexFunc(rings, func(k *crypto.Keyring) bool { return k.Name() == raftfsm.KeyringControl })
	if i < 0 {
		return fmt.Errorf("keyring %q is missing", raftfsm.KeyringControl)
	}
	w.control = rings[i]
	archiveKey, err := w.newArchiveKey(c)
	if err != nil {
		return err
	}
	for _, k := range rings {
		w.wrapped[dirKeyrings+k.Name()], err = k.Wrap(archiveKey)
		if err != nil {
			return err
		}
		w.meta.Keyrings = append(w.meta.Keyrings, ArchivedKeyring{Name: k.Name(), Primary: k.KeyID(), Keys: k.KeyIDs()})
	}
	return nil
}

// newArchiveKey generates the archive's key and wraps it for the current voters. No two archives share a key, so a removed voter cannot
// open any archive made after its removal.
func (w *Writer) newArchiveKey(c Content) (*crypto.KEK, error) {
	key, err := crypto.NewKEK()
	if err != nil {
		return nil, err
	}
	for n := range c.View.Nodes() {
		if !n.OpensBackups() {
			continue
		}
		voter, recipient, err := w.findRecipient(c, n.ID)
		if err == nil {
			w.wrapped[dirKeys+n.ID], err = recipient.Wrap(key)
		}
		if err != nil { // an archive that fewer keys open is better than none
			w.meta.VotersLeftOut = append(w.meta.VotersLeftOut, n.ID)
			continue
		}
		w.meta.Voters = append(w.meta.Voters, voter)
	}
	return key, nil
}

func (w *Writer) findRecipient(c Content, node string) (VoterKey, crypto.BackupRecipient, error) {
	// This node's published BackupKey may be missing, or predate a move of the key to another service, so use the key itself.
	if node == c.Node {
		recipient, err := c.KEK.BackupRecipient(w.meta.Cluster)
		return VoterKey{Node: node, KEK: c.KEK.ID(), WrappedKEK: c.WrappedKEK}, recipient, err
	}
	k, ok := c.View.BackupKey(node)
	if !ok {
		return VoterKey{}, crypto.BackupRecipient{}, raftfsm.ErrNotFound
	}
	proof, err := w.control.Open(k.Proof, k.ProofBinding())
	return VoterKey{Node: node, KEK: k.KEK, WrappedKEK: k.WrappedKEK}, crypto.BackupRecipient{PublicKey: k.PublicKey, Proof: proof}, err
}

// AreKeysSettled reports whether an archive that node made now would open for every voter, and reveal nothing to a removed one. Without
// raftfsm.FeatureBackupsForAllVoters, voters cannot publish their keys, so there is nothing to wait for.
func AreKeysSettled(v raftfsm.View, node string) bool {
	if !v.Has(raftfsm.FeatureBackupsForAllVoters) {
		return true
	}
	for n := range v.Nodes() {
		if _, published := v.BackupKey(n.ID); !published && n.OpensBackups() && n.ID != node {
			return false
		}
	}
	return !keyrings.HasValuesForRemovedVoter(v)
}
