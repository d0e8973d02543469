package server

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestExpiringCertificateIsReported(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		age, left time.Duration
		says      string
	}{
		"expired":             {90 * day, -time.Hour, "expired at"},
		"of a year, ten days": {355 * day, 10 * day, "expires at"},
		"of six days, three":  {3 * day, 3 * day, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
			until := time.Now().Add(c.left).Truncate(time.Second)
			f.cfg.TLSCert, f.cfg.TLSKey = ownCertificate(t, time.Now().Add(-c.age), until)
			n, err := Start(t.Context(), f.cfg, "test", slog.New(slog.NewTextHandler(f.logs, nil)))
			if err != nil {
				t.Fatal(err)
			}
			f.Node = n
			f.enroll()
			cleanUp(t, f.stop)

			s := n.clusterAPI.Status(t.Context())
			problems := strings.Join(s.Problems, "\n")
			assertThat(t, "the node to stay ready", s.Ready, problems)
			assertThat(t, "the status to report the expiry only when it is near",
				(problems != "") == (c.says != "") && strings.Contains(problems, c.says), problems)
			assertThat(t, "the log to report the expiry only when it is near",
				strings.Contains(f.logs.String(), "the certificate of --tls-cert") == (c.says != ""), f.logs.String())
			assertThat(
				t, "the certificate's expiry as a metric",
				strings.Contains(f.scrapeMetrics(),
					fmt.Sprintf(`sallyport_certificate_expiry_timestamp_seconds{shown_to="clients"} %v`, float64(until.Unix()))),
				f.scrapeMetrics(),
			)
		})
	}
}
