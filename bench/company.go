package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/load"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// benchCompany runs the scenario "company".
func benchCompany(ctx context.Context, args []string, out io.Writer) error {
	s := newSuite(out)
	f := flag.NewFlagSet("sallyport-bench company", flag.ContinueOnError)
	f.StringVar(&s.callOptions.report, "report", "", "folder for the report, and for the profiles of the user's calls")
	f.IntVar(&s.rounds, "rounds", s.rounds, "number of rounds; each round measures the user and the agent once")
	s.againstFlag(f)
	s.sizes.AddFlag(f)
	if err := s.parse(f, args); err != nil {
		return err
	}
	if err := s.company(ctx); err != nil {
		return err
	}
	return s.finishAndJudge(s.callOptions.report)
}

// company compares the calls of a user in a large configuration with those of an agent that has one rule and a static credential.
func (s *suite) company(ctx context.Context) (err error) {
	upstream, err := peer.Upstream(peer.Plain)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, upstream.Close()) }()
	c, err := peer.StartCompany(ctx, s.sallyport(), upstream, s.sizes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	agent, user := s.callersOf(c)

	began := time.Now()
	listed, err := countTools(ctx, atMergedEndpoint(user).targets[0])
	if err != nil {
		return fmt.Errorf("list the user's tools: %w", err)
	}
	s.note("The user's first list took %s.", time.Since(began).Round(10*time.Millisecond))
	s.goal("tools in the first list of a user at a company's size", "%.0f", float64(listed), peer.CompanyTools, true)

	o := s.callOptions
	o.length = 2 * time.Second
	calls := o.scenario()
	calls.name = "calls at a company's size"
	if err := s.saveProfiles(ctx, calls, user, o.report, "company"); err != nil {
		return err
	}
	subjects := []server{agent, user}
	if s.earlier != "" {
		earlier, startErr := peer.StartCompany(ctx, s.earlier, upstream, s.sizes)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, earlier.Close()) }()
		earlierAgent, earlierUser := s.callersOf(earlier)
		if _, err := countTools(ctx, atMergedEndpoint(earlierUser).targets[0]); err != nil { // so that both nodes know the same tools
			return fmt.Errorf("list the user's tools at %s: %w", s.earlier, err)
		}
		s.compareWithEarlier(ctx, calls, subjects, []server{earlierAgent, earlierUser})
	}
	if err := s.interleave(ctx, o.rounds, calls, subjects); err != nil {
		return err
	}
	ratio := s.Ratio(calls.name, user.name, agent.name, report.CPU)
	s.note("That user's call takes "+times+" the CPU of a plain agent's.", ratio)
	return nil
}

func (s *suite) callersOf(c *peer.Company) (agent, user server) {
	agent, user = subjectOf(c.Server, s.protocol), subjectOf(c.Server, s.protocol)
	agent.name, user.name = "plain agent", "user"
	user.targets[0].URL, user.targets[0].Token = c.UserURL, crypto.SecretString(c.UserToken)
	return agent, user
}

// countTools returns the number of tools on all pages of a target's list.
func countTools(ctx context.Context, at load.Target) (count int, err error) {
	network, closeNetwork, err := at.Network()
	if err != nil {
		return 0, err
	}
	defer closeNetwork()
	for cursor := ""; ; {
		body := `{"jsonrpc":"2.0","id":1,"method":"tools/list","params":{` + cursor + `"_meta":{"` + mcp.MetaProtocolVersion + `":"` +
			mcp.LatestModern + `","` + mcp.MetaClientCaps + `":{}}}}`
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, at.URL, strings.NewReader(body))
		if err != nil {
			return 0, err
		}
		r.Header = http.Header{
			"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"},
			"Authorization":   {"Bearer " + at.Token.ExposeString()},
			mcp.HeaderVersion: {mcp.LatestModern}, mcp.HeaderMethod: {"tools/list"},
		}
		resp, err := network.RoundTrip(r)
		if err != nil {
			return 0, err
		}
		text, err := io.ReadAll(resp.Body)
		var page struct {
			Result *struct {
				Tools      []struct{}
				NextCursor string
			}
		}
		if err = cmp.Or(err, resp.Body.Close(), json.Unmarshal(text, &page)); err != nil || page.Result == nil {
			return 0, errors.Join(err, fmt.Errorf("status %d: %.300s", resp.StatusCode, text))
		}
		if count += len(page.Result.Tools); page.Result.NextCursor == "" {
			return count, nil
		}
		cursor = fmt.Sprintf(`"cursor":%q,`, page.Result.NextCursor)
	}
}
