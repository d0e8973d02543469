package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// The descriptions of the tool "echo" as an operation. Its argument text is in the query or in the body.
const (
	echoByGET = `{"get": {"operationId": "echo", "responses": {"200": {"description": "A record"}},
  "parameters": [{"name": "text", "in": "query", "required": true, "schema": {"type": "string"}}]}}`
	echoByPOST = `{"post": {"operationId": "echo", "responses": {"200": {"description": "A record"}}, "requestBody": {"required": true,
  "content": {"application/json": {"schema": {"type": "object", "required": ["text"], "properties": {"text": {"type": "string"}}}}}}}}`
)

// RESTAPI starts a cheap REST API whose only operation has the given method, GET or POST. As a tool, it is like "echo" of Upstream.
func RESTAPI(transport Transport, method string) (*Server, error) {
	s, err := spawn("REST API", "rest-api", string(transport))
	if err != nil {
		return nil, err
	}
	pathItem := echoByGET
	if method == http.MethodPost {
		pathItem = echoByPOST
	}
	s.URL = strings.TrimSuffix(s.URL, "/mcp")
	s.Description = `{"openapi": "3.0.3", "info": {"title": "Echo", "version": "1"}, "paths": {"/echo": ` + pathItem + `}}`
	return s, nil
}

func serveRESTAPI(_ context.Context, args []string) (hello, error) {
	record := []byte(`{"text":"` + echo[len(`{"text":""}`):] + `"}`)
	return listenAsUpstream(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			return
		}
		w.Header()["Content-Type"] = []string{"application/json"}
		_, _ = w.Write(record) // the client may have disconnected
	}), args)
}

// openAPI returns nil unless the server is a REST API.
func (s *Server) openAPI() *manifest.OpenAPISpec {
	if s.Description == "" {
		return nil
	}
	return &manifest.OpenAPISpec{Document: manifest.NewText(s.Description)}
}

// fastMCPProgram serves a REST API as FastMCP's manual shows. It answers in plain JSON and logs no requests, which saves it CPU.
const fastMCPProgram = `
import json, sys
import httpx
from fastmcp import FastMCP

description, url, port = sys.argv[1:]
client = httpx.AsyncClient(base_url=url, trust_env=False)
server = FastMCP.from_openapi(openapi_spec=json.loads(description), client=client)
server.run(transport="http", host="127.0.0.1", port=int(port), json_response=True, show_banner=False, log_level="error")
`

// FastMCP starts FastMCP's from_openapi in front of a REST API without TLS. python is an interpreter that has FastMCP.
func FastMCP(ctx context.Context, python string, api *Server) (*Server, error) {
	if _, err := exec.LookPath(python); err != nil {
		return nil, fmt.Errorf("%s: %w", python, ErrMissing)
	}
	at := testnode.FreeAddr()
	_, port, _ := net.SplitHostPort(at)
	s := &Server{Name: "FastMCP", URL: "http://" + at + "/mcp", env: []string{"FASTMCP_CHECK_FOR_UPDATES=off"}}
	if err := s.start(python, "-c", fastMCPProgram, api.Description, api.URL, port); err != nil {
		return nil, err
	}
	if err := s.awaitListener(ctx, at); err != nil {
		return nil, errors.Join(fmt.Errorf("start FastMCP: %w: %s", err, &s.output), s.Close())
	}
	return s, nil
}
