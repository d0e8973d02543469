package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// enoughVoters is the smallest number of voters that survives the loss of one.
const enoughVoters = 3

const (
	stepJoinVoters = "join new voters until there are three: `sallyport node token create --role voter`, then `sallyport node join`"
	stepTryOnce    = "decide whether to run `sallyport credential try-once`: without it, users with single-use refresh tokens must " +
		"reconnect; with it, a provider may raise an alarm for a token that was already spent"
	stepSaveBackup = "save a new backup, and verify it with the key that you keep: `sallyport backup save FILE --key KEY`"
)

// remainingSteps is what an operator must still do after a restore or a recovery, in order.
type remainingSteps []string

func (s *remainingSteps) addIf(applies bool, step string) {
	if applies {
		*s = append(*s, step)
	}
}

func (s remainingSteps) lines() []string {
	if len(s) == 0 {
		return nil
	}
	lines := []string{"these steps remain; give their commands the --data-dir or --addr of a voter:"}
	for i, step := range s {
		lines = append(lines, fmt.Sprintf("%d. %s", i+1, step))
	}
	return lines
}

// stepsAfterRestore returns the steps for the cluster that has the status target. r is the dry run. keyOpensBackups is false if the
// operator's key is known to open none of that cluster's backups.
func stepsAfterRestore(r wire.Restored, target wire.Status, keyOpensBackups bool) (steps remainingSteps) {
	isNewCluster := r.Archive.Cluster != target.ClusterID
	ended, hasOtherRules := wire.Tokens{Gateway: r.GatewayTokensRefused, Admin: r.AdminTokensRefused}, false
	if r.Preview != nil {
		ended, hasOtherRules = r.Preview.Ends, len(r.Preview.Rules) > 0
	}
	steps.addIf(isNewCluster, "repeat the revocations and the changes made since the backup, which this cluster cannot know")
	steps.addIf(hasOtherRules, "apply again those of the reverted rules that you want to keep")
	steps.addIf(len(r.Unconfirmed) > 0, "users who left after the backup have access again. "+wire.LeaverRemedy)
	steps.addIf(isNewCluster && len(target.BackupKeys) < enoughVoters, stepJoinVoters) // each voter has a key
	steps.addIf(isNewCluster, "join any edges of the old cluster again, with new join tokens and empty data directories")
	steps.addIf(isNewCluster, "point your DNS name or load balancer at the new nodes, and give the new ca.pem to clients that had the old one")
	steps.addIf(ended.Gateway > 0, "give agents new tokens: `sallyport token issue --agent NAME`")
	steps.addIf(ended.Admin > 0, "give scripts and backup jobs new admin tokens: `sallyport token issue --admin ROLE --ttl 90d`")
	steps.addIf(isNewCluster && len(r.AssertionVerifiers) > 0,
		"have these servers fetch the gateway's new signing key: "+strings.Join(r.AssertionVerifiers, ", "))
	steps.addIf(len(r.CredentialsEmpty) > 0, "apply the secrets of the credentials without a value again, unless the gateway obtains them")
	steps.addIf(hasTriable(r.Accounts), stepTryOnce)
	if !keyOpensBackups {
		steps = append(steps, "your --key opens no new backup: also keep a copy of the key-encryption key "+target.BackupKeys[0].String())
	}
	steps.addIf(isNewCluster, stepSaveBackup)
	return steps
}

// mayOpenBackups reports whether the key that uri names may be that of one of the voters. kek is nil if the operator gave no key.
func mayOpenBackups(kek *crypto.KEK, uri string, voters []wire.BackupKey) bool {
	return kek == nil || len(voters) == 0 ||
		slices.ContainsFunc(voters, func(k wire.BackupKey) bool { return k.KEK == "" || k.KEK == kek.ID() || k.Service == uri })
}

// stepsAfterRecovery returns the steps for a node whose recovery file has been written.
func stepsAfterRecovery(s logPosition) (steps remainingSteps) {
	voters, lost := s.Recovery.Voters, s.Recovery.Lost
	others := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return id == s.Node })
	steps.addIf(len(others) > 0, "run the same command on "+strings.Join(others, ", ")+", unless you have done so")
	steps = append(steps, "start "+strings.Join(voters, ", "))
	for _, id := range lost {
		steps = append(steps, "switch "+id+" off for good and, once there is a leader, run `sallyport node remove "+id+" --switched-off`")
	}
	steps.addIf(len(s.Others) > 0, "check `sallyport node list`: edges continue by themselves, so replace only one that is lost or stops")
	steps.addIf(len(lost) > 0, "repeat the last revocations and changes, which only the lost voters may have had")
	steps.addIf(s.FailedEntry != nil, "repeat the writes that had failed")
	steps.addIf(len(lost) > 0 && len(voters) < enoughVoters, stepJoinVoters)
	steps.addIf(hasTriable(s.Accounts), stepTryOnce)
	steps.addIf(len(lost) > 0, stepSaveBackup)
	return steps
}
