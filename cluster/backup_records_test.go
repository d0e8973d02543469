package cluster

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestBackupIncludesTheLatestWrappedKeyEncryptionKeyOfEveryVoter(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		var moved atomic.Bool
		s.change = func(c *Config) {
			c.WrappedKEK = func() (service, wrapped string) { return "hashivault://k", fmt.Sprint("moved: ", moved.Load()) }
		}
		voters, _ := s.form(3, 0)
		moved.Store(true)
		s.until("an archive has the moved keys of all voters", time.Minute, func() bool {
			w, err := voters[0].node().Backup(t.Context())
			return err == nil && strings.Count(fmt.Sprint(w.Meta().Voters), "moved: true") == len(voters)
		})
	})
}
