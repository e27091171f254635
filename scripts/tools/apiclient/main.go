//go:build generated

// Command apiclient writes a key, registers a service with an agent and reads both back, using a client that
// oapi-codegen generates from the OpenAPI document. The test in internal/test/compat/apiclient generates the client and
// runs this command.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	_ "github.com/oapi-codegen/runtime" // the generated file imports it
)

func main() {
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(address string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client, err := NewClientWithResponses(address)
	if err != nil {
		return err
	}
	if err := roundTripKey(ctx, client); err != nil {
		return err
	}
	name, port, tags := "web", 8080, []string{"primary"}
	registered, err := client.RegisterServiceWithResponse(ctx, nil, ServiceDefinition{Name: &name, Port: &port, Tags: &tags})
	if err != nil {
		return err
	}
	if registered.StatusCode() != 200 {
		return fmt.Errorf("failed to register the service: %s", registered.Body)
	}
	found, err := client.ListServiceHealthWithResponse(ctx, name, &ListServiceHealthParams{Tag: &tags})
	if err != nil {
		return err
	}
	if found.JSON200 == nil || len(*found.JSON200) != 1 {
		return fmt.Errorf("expected exactly one instance in the catalog: %s", found.Body)
	}
	index := found.Headers200.XConsulIndex
	if index == nil {
		return errors.New("the response has no index")
	}
	wait := "10ms"
	again, err := client.ListServiceHealthWithResponse(ctx, name, &ListServiceHealthParams{Index: index, Wait: &wait})
	if err != nil {
		return err
	}
	if again.JSON200 == nil {
		return fmt.Errorf("blocking query failed: %s", again.Body)
	}
	service := (*found.JSON200)[0].Service
	if service.Port == nil {
		return fmt.Errorf("the service has no port: %s", found.Body)
	}
	fmt.Println(service.Service, *service.Port)
	return nil
}

// roundTripKey writes a binary value to a key with slashes, and reads it back.
func roundTripKey(ctx context.Context, client *ClientWithResponses) error {
	const key = "app/a b/é"
	value, recurse := []byte{0, 0xff, '\n'}, true
	written, err := client.WriteKeyWithBodyWithResponse(ctx, key, nil, "application/octet-stream", bytes.NewReader(value))
	if err != nil {
		return err
	}
	if written.JSON200 == nil || !*written.JSON200 {
		return fmt.Errorf("failed to write the key: %s", written.Body)
	}
	read, err := client.ReadKeyWithResponse(ctx, "app/", &ReadKeyParams{Recurse: &recurse})
	if err != nil {
		return err
	}
	if read.JSON200 == nil {
		return fmt.Errorf("failed to read the key: %s", read.Body)
	}
	entries, err := read.JSON200.AsKVEntries()
	if err != nil {
		return err
	}
	if len(entries) != 1 || entries[0].Key != key || entries[0].Value == nil || !bytes.Equal(*entries[0].Value, value) {
		return fmt.Errorf("read %s, want the key %q with the value %q", read.Body, key, value)
	}
	missing, err := client.ReadKeyWithResponse(ctx, "none", nil)
	if err != nil {
		return err
	}
	if missing.StatusCode() != http.StatusNotFound {
		return fmt.Errorf("the response for a missing key has status %d", missing.StatusCode())
	}
	return nil
}
