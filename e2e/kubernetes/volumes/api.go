package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"
)

// requestTimeout lets the provisioner continue after the API server was silent.
const requestTimeout = 15 * time.Second

// api is a connection to the API server. client-go would add minutes of
// compilation to the first start of the cluster, for five kinds of request.
type api struct {
	server string
	client *http.Client
}

// connect trusts the CA in the file ca, and logs in with identity.crt and identity.key.
func connect(server, ca, identity string) (api, error) {
	certificate, err := tls.LoadX509KeyPair(identity+".crt", identity+".key")
	if err != nil {
		return api{}, err
	}
	trusted, err := os.ReadFile(ca)
	if err != nil {
		return api{}, err
	}
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool()}
	if !config.RootCAs.AppendCertsFromPEM(trusted) {
		return api{}, fmt.Errorf("%s contains no certificate", ca)
	}
	return api{server, &http.Client{Timeout: requestTimeout, Transport: &http.Transport{TLSClientConfig: config}}}, nil
}

// call sends body as JSON, and decodes the response into result. Both may be nil.
func (a api) call(ctx context.Context, method, path string, body, result any) error {
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, a.server+path, &encoded)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := a.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(text, result)
}
