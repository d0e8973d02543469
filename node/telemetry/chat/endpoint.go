// Package chat posts messages to the incoming webhooks of chat services and to programs. It chooses the body that the receiver can read,
// and keeps outsiders' names from becoming links or mentions there.
package chat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	// MinInterval is the least time between two posts to one URL, because Slack accepts one message a second.
	MinInterval = time.Second
	postTimeout = 10 * time.Second
)

// ErrRejected means that the webhook refuses one message, and may accept others.
var ErrRejected = errors.New("the webhook has rejected the message")

// errUnknownMembers means that the webhook accepts only the members that it knows, as Google Chat does.
var errUnknownMembers = fmt.Errorf("%w, which has members that it does not know", ErrRejected)

// errInvalidURL replaces the error of the parser, which quotes the URL.
var errInvalidURL = errors.New("the URL of the webhook is not valid")

// Endpoint is the URL of one webhook. It takes one post at a time.
type Endpoint struct {
	Address crypto.Secret
	Network http.RoundTripper // a transport and not a client, so that redirects are never followed

	wantsOnlyText bool
}

// Post sends one message, and returns the pause that the webhook has asked for. A webhook that refuses unknown members gets only the text
// of this message and of later ones. Errors contain no part of the URL, which is a secret.
func (e *Endpoint) Post(ctx context.Context, message Message) (retryAfter time.Duration, err error) {
	if !e.wantsOnlyText {
		retryAfter, err = e.send(ctx, message)
		if !errors.Is(err, errUnknownMembers) {
			return retryAfter, err
		}
		e.wantsOnlyText = true
		if err := retry.Sleep(ctx, MinInterval); err != nil {
			return 0, err
		}
	}
	return e.send(ctx, Message{Text: message.Text})
}

func (e *Endpoint) send(ctx context.Context, message Message) (retryAfter time.Duration, _ error) {
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	address, err := url.Parse(e.Address.ExposeString())
	if err != nil {
		return 0, errInvalidURL
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.Address.ExposeString(), bytes.NewReader(message.bodyFor(address)))
	if err != nil {
		return 0, errInvalidURL
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := e.Network.RoundTrip(r)
	if err != nil {
		return 0, errors.New("post to the webhook: " + withoutHost(err.Error(), r.URL))
	}
	defer resp.Body.Close()
	switch status := resp.StatusCode; {
	case status == http.StatusBadRequest && namesUnknownMember(resp.Body):
		err = errUnknownMembers
	case status == http.StatusBadRequest, status == http.StatusRequestEntityTooLarge, status == http.StatusUnprocessableEntity:
		err = fmt.Errorf("%w with status %d", ErrRejected, status)
	case status/100 != 2:
		err = fmt.Errorf("the webhook has responded with status %d", status)
	}
	retryAfter, _ = retry.After(resp.Header, time.Now())
	return retryAfter, err
}

// namesUnknownMember reports whether a body has the error with which Google's APIs refuse a member: `Invalid JSON payload received. Unknown
// name "type" at 'message': Cannot find field.` No part of the body may be kept, because it could quote the URL.
func namesUnknownMember(body io.Reader) bool {
	const maxError = 4 << 10
	text, _ := io.ReadAll(io.LimitReader(body, maxError)) // judge by what has arrived
	return bytes.Contains(text, []byte("Unknown name"))
}

// withoutHost masks the host in a transport's error. Some services put the secret of a webhook into its host name.
func withoutHost(text string, u *url.URL) string {
	return strings.ReplaceAll(text, u.Hostname(), "HOST")
}
