package autojoin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
)

// k8sProvider queries the API server for the running pods in one or all namespaces.
type k8sProvider struct {
	serviceAccountDir string // where a pod mounts its service account
}

// portAnnotation names the port at which to join a pod: a number, or the name of a container port.
const portAnnotation = "consul.hashicorp.com/auto-join-port"

func (k k8sProvider) listAddresses(ctx context.Context, e joinspec.Entry) ([]string, error) {
	server, err := k.findAPIServer(e.Get("kubeconfig"))
	if err != nil {
		return nil, err
	}
	pods := server.url + "/api/v1/pods?"
	if namespace := e.Get("namespace"); namespace != "" {
		pods = server.url + "/api/v1/namespaces/" + url.PathEscape(namespace) + "/pods?"
	}
	query := url.Values{"limit": {"500"}}
	for argument, parameter := range map[string]string{"label_selector": "labelSelector", "field_selector": "fieldSelector"} {
		if selector := e.Get(argument); selector != "" {
			query.Set(parameter, selector)
		}
	}
	var found []string
	for {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, pods+query.Encode(), nil)
		if err != nil {
			return nil, fmt.Errorf("invalid API server address: %w", err)
		}
		server.setAuthHeader(req)
		var page struct {
			Metadata struct {
				Continue string `json:"continue"`
			} `json:"metadata"`
			Items []pod `json:"items"`
		}
		if err := fetchJSON(server.client, req, &page); err != nil {
			return nil, err
		}
		for _, p := range page.Items {
			if address := p.joinAddress(e.Get("host_network") == "true"); address != "" && p.Status.Phase == "Running" {
				found = append(found, address)
			}
		}
		if page.Metadata.Continue == "" {
			return found, nil
		}
		if page.Metadata.Continue == query.Get("continue") {
			return nil, errPaginationLoop
		}
		query.Set("continue", page.Metadata.Continue)
	}
}

// pod has the requested fields of a pod.
type pod struct {
	Metadata struct {
		Annotations map[string]string `json:"annotations"`
	} `json:"metadata"`
	Spec struct {
		Containers []struct {
			Ports []podPort `json:"ports"`
		} `json:"containers"`
	} `json:"spec"`
	Status struct {
		Phase  string `json:"phase"`
		PodIP  string `json:"podIP"`
		HostIP string `json:"hostIP"`
	} `json:"status"`
}

type podPort struct {
	Name      string `json:"name"`
	Container int    `json:"containerPort"`
	Host      int    `json:"hostPort"`
}

// joinAddress returns the address at which to join the pod. It returns "" if the pod has no address
// yet, or if its annotation names a port that does not exist.
func (p *pod) joinAddress(hostNetwork bool) string {
	ip := p.Status.PodIP
	if hostNetwork {
		ip = p.Status.HostIP
	}
	wanted, ok := p.Metadata.Annotations[portAnnotation]
	if !ok || ip == "" {
		return ip
	}
	port, _ := strconv.Atoi(wanted) // 0 if the annotation is a name
	for _, c := range p.Spec.Containers {
		i := slices.IndexFunc(c.Ports, func(q podPort) bool {
			return q.Name == wanted || port > 0 && (q.Container == port || hostNetwork && q.Host == port)
		})
		switch {
		case i >= 0 && hostNetwork:
			return joinHostPortIfValid(ip, c.Ports[i].Host)
		case i >= 0:
			return joinHostPortIfValid(ip, c.Ports[i].Container)
		}
	}
	if hostNetwork {
		return ""
	}
	return joinHostPortIfValid(ip, port) // a port can be open without being listed
}

func joinHostPortIfValid(ip string, port int) string {
	if port <= 0 || port > 65535 {
		return ""
	}
	return net.JoinHostPort(ip, strconv.Itoa(port))
}

// apiServer is an API server and the credentials for it.
type apiServer struct {
	url            string
	client         *http.Client
	token          string
	user, password string
}

func (s *apiServer) setAuthHeader(req *http.Request) {
	switch {
	case s.token != "":
		req.Header.Set("Authorization", "Bearer "+s.token)
	case s.user != "":
		req.SetBasicAuth(s.user, s.password)
	}
}

var errNoKubernetes = errors.New("no kubeconfig found and the agent is not running in a pod; set kubeconfig")
