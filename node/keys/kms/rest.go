package kms

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// restError is an error response from Google or Azure, which both use error.message.
type restError struct {
	status int
	Detail struct {
		Message string `json:"message"`
	} `json:"error"`
}

func (e *restError) Error() string {
	return fmt.Sprintf("status %d: %.500s", e.status, cmp.Or(e.Detail.Message, http.StatusText(e.status)))
}

// HTTPStatusCode returns the status of the response.
func (e *restError) HTTPStatusCode() int { return e.status }

func postJSON(ctx context.Context, client *http.Client, url string, token crypto.Secret, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+token.ExposeString())
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	decoder := json.NewDecoder(io.LimitReader(resp.Body, 64<<10))
	if resp.StatusCode != http.StatusOK {
		failure := &restError{status: resp.StatusCode}
		_ = decoder.Decode(failure) // a proxy's error page is not JSON, and the status is then enough
		return failure
	}
	if decoder.Decode(out) != nil { // drop the decoder's error, which may quote the plaintext
		return errors.New("the response is incomplete or not the expected JSON")
	}
	return nil
}
