package client_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// This lists a cluster's servers, which the API calls upstreams. The token needs the role viewer. Unless the node has a public certificate,
// pass a transport that has the cluster's ca.pem in its tls.Config.RootCAs.
func Example() {
	node := client.New("https://gateway.corp.example:8443", crypto.SecretString(os.Getenv("ADMIN_TOKEN")), nil)
	servers, err := node.List(context.Background(), manifest.KindUpstream)
	if err != nil {
		log.Fatal(err)
	}
	for _, resource := range servers {
		server := resource.(*manifest.Upstream)
		fmt.Println(server.Metadata.Name, server.Spec.URL)
	}
}
