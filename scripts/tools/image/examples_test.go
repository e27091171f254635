package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v4"
)

// TestComposeExample validates the example with Docker Compose's library.
func TestComposeExample(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../configs/deploy/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	load := func(text []byte) (*types.Project, error) {
		return loader.LoadWithContext(t.Context(), types.ConfigDetails{
			WorkingDir:  t.TempDir(),
			ConfigFiles: []types.ConfigFile{{Filename: "compose.yaml", Content: text}},
		})
	}
	project, err := load(text)
	if err != nil {
		t.Fatal(err)
	}
	names := project.ServiceNames()
	slices.Sort(names)
	if want := []string{"client", "server1", "server2", "server3"}; !slices.Equal(names, want) {
		t.Errorf("the example has the services %q, want %q", names, want)
	}
	if _, err := load(bytes.ReplaceAll(text, []byte("restart:"), []byte("restarts:"))); err == nil {
		t.Error("a misspelled setting is accepted")
	}
}

// TestKubernetesExample validates the example against the Kubernetes API schemas.
func TestKubernetesExample(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../configs/deploy/kubernetes.yaml")
	if err != nil {
		t.Fatal(err)
	}
	schemas := kubernetesSchemas(t)
	if err := checkManifest(schemas, text); err != nil {
		t.Error(err)
	}
	for right, wrong := range map[string]string{
		"serviceName:":             "servicename:",               // unknown
		"replicas: 3":              "replicas: three",            // of another type
		"serviceName: ctl-servers": "minReadySeconds: 1",         // required, and missing
		"apiVersion: policy/v1":    "apiVersion: policy/v1beta1", // removed from Kubernetes
	} {
		changed := bytes.Replace(text, []byte(right), []byte(wrong), 1)
		if err := checkManifest(schemas, changed); err == nil {
			t.Errorf("accepted with %q instead of %q", wrong, right)
		}
	}
}

// kubernetesSchemas returns the schema directory in the kubectl-validate module. The module is only downloaded:
// compiling it takes minutes.
func kubernetesSchemas(t *testing.T) string {
	t.Helper()
	const module, kubernetes = "sigs.k8s.io/kubectl-validate@v0.0.4", "1.30"
	out, err := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", module).Output()
	var downloaded struct{ Dir, Error string }
	if err := errors.Join(err, json.Unmarshal(out, &downloaded)); err != nil || downloaded.Error != "" {
		t.Fatalf("download %s: %v %s", module, err, downloaded.Error)
	}
	return filepath.Join(downloaded.Dir, "pkg/openapiclient/builtins", kubernetes)
}

// checkManifest checks each document of a manifest.
func checkManifest(schemas string, manifest []byte) error {
	var errs []error
	for decoder := yaml.NewDecoder(bytes.NewReader(manifest)); ; {
		var document map[string]any
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return errors.Join(errs...)
		} else if err != nil {
			return err
		}
		schema, err := compileSchema(schemas, fmt.Sprint(document["apiVersion"]), fmt.Sprint(document["kind"]))
		if err == nil {
			err = schema.Validate(document)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%v: %w", document["kind"], err))
		}
	}
}

// compileSchema returns a kind's schema, changed to reject unknown fields.
func compileSchema(schemas, apiVersion, kind string) (*jsonschema.Schema, error) {
	path := filepath.Join(schemas, "apis", apiVersion+".json")
	if !strings.Contains(apiVersion, "/") { // the oldest kinds have no group
		path = filepath.Join(schemas, "api", apiVersion+".json")
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	api, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	components, _ := api.(map[string]any)["components"].(map[string]any)
	all, _ := components["schemas"].(map[string]any)
	found := ""
	for name, schema := range all {
		schema, _ := schema.(map[string]any)
		if _, open := schema["additionalProperties"]; schema["properties"] != nil && !open {
			schema["additionalProperties"] = false
		}
		kinds, _ := schema["x-kubernetes-group-version-kind"].([]any)
		for _, k := range kinds {
			k, _ := k.(map[string]any)
			if k["kind"] == kind && strings.TrimPrefix(fmt.Sprintf("%s/%s", k["group"], k["version"]), "/") == apiVersion {
				found = name
			}
		}
	}
	if found == "" {
		return nil, fmt.Errorf("%s has no such kind", apiVersion)
	}
	compiler := jsonschema.NewCompiler()
	if err := compiler.AddResource(path, api); err != nil {
		return nil, err
	}
	return compiler.Compile(path + "#/components/schemas/" + found)
}
