package wire

import (
	"strings"
	"testing"
)

func TestNodeRemovalReportsWhetherItsKeyStillDecryptsBackups(t *testing.T) {
	for want, voters := range map[string][]BackupKey{
		"for new backups, keep the key 2e of node b":       {{"a", "1f", ""}, {"b", "2e", ""}},
		"a voter that stays: 2e of node b or 3d of node c": {{"a", "1f", ""}, {"b", "2e", ""}, {"c", "3d", ""}},
		"1f of node a still opens":                         {{"a", "1f", ""}, {"b", "1f", ""}},
		"hashivault://k of node a still opens":             {{"a", "1f", "hashivault://k"}, {"b", "2e", "hashivault://k"}},
		"keep the key hashivault://b of node b":            {{"a", "1f", "hashivault://a"}, {"b", "2e", "hashivault://b"}},
		"key of node a opens no new backup, unless":        {{Node: "a"}, {Node: "b"}},
	} {
		if got := RetireBackupKey(voters, "a").Notice(); !strings.Contains(got, want) {
			t.Errorf("Notice = %q, want %q", got, want)
		}
	}
}
