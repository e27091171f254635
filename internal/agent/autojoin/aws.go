package autojoin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/smithy-go/logging"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
)

// awsProvider queries EC2 for running instances with a tag. If the entry has no region or credentials, it uses the AWS
// SDK defaults: the environment, the shared config files, or the container or instance role.
type awsProvider struct{}

func (awsProvider) listAddresses(ctx context.Context, e joinspec.Entry) ([]string, error) {
	options := []func(*config.LoadOptions) error{
		config.WithEC2IMDSRegion(),
		config.WithLogger(logging.Nop{}), // the default writes to standard error
	}
	if region := e.Get("region"); region != "" {
		options = append(options, config.WithRegion(region))
	}
	if id := e.Get("access_key_id"); id != "" {
		options = append(options, config.WithCredentialsProvider(
			credentials.NewStaticCredentialsProvider(id, e.Get("secret_access_key"), e.Get("session_token"))))
	}
	settings, err := config.LoadDefaultConfig(ctx, options...)
	if err != nil {
		if e.Get("region") == "" {
			return nil, fmt.Errorf("region is not set and could not be detected on this host: %w", err)
		}
		return nil, fmt.Errorf("load AWS configuration: %w", err)
	}
	creds, err := settings.Credentials.Retrieve(ctx)
	if err != nil {
		return nil, fmt.Errorf("no credentials found; set access_key_id and secret_access_key, or attach an IAM role to the instance: %w", err)
	}
	endpoint := cmp.Or(e.Get("endpoint"), ec2Endpoint(settings.Region))
	if !strings.Contains(endpoint, "://") {
		endpoint = "https://" + endpoint
	}
	query := url.Values{
		"Action": {"DescribeInstances"}, "Version": {"2016-11-15"}, "MaxResults": {"1000"},
		"Filter.1.Name": {"tag:" + e.Get("tag_key")}, "Filter.1.Value.1": {e.Get("tag_value")},
		"Filter.2.Name": {"instance-state-name"}, "Filter.2.Value.1": {"running"},
	}
	var found []string
	for {
		body := query.Encode()
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, strings.NewReader(body))
		if err != nil {
			return nil, fmt.Errorf("endpoint: %w", err)
		}
		if req.URL.Path == "" {
			req.URL.Path = "/"
		}
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
		sum := sha256.Sum256([]byte(body))
		if err := v4.NewSigner().SignHTTP(ctx, creds, req, hex.EncodeToString(sum[:]), "ec2", settings.Region, time.Now()); err != nil {
			return nil, fmt.Errorf("sign the request: %w", err)
		}
		text, err := fetchBody(newHTTPClient(nil), req, ec2ErrorMessage)
		if err != nil {
			return nil, err
		}
		var page ec2InstancePage
		if err := xml.Unmarshal(text, &page); err != nil {
			return nil, fmt.Errorf("POST %s: cannot read the response: %w", endpoint, err)
		}
		found = append(found, page.addressesOfType(e.Get("addr_type"))...)
		if page.NextToken == "" {
			return found, nil
		}
		if page.NextToken == query.Get("NextToken") {
			return nil, errPaginationLoop
		}
		query.Set("NextToken", page.NextToken)
	}
}

// ec2Endpoint returns the public endpoint of a region. For isolated regions, the entry must set
// endpoint.
func ec2Endpoint(region string) string {
	domain := "amazonaws.com"
	if strings.HasPrefix(region, "cn-") {
		domain = "amazonaws.com.cn"
	}
	return "https://ec2." + region + "." + domain + "/"
}

// ec2InstancePage is one page of a DescribeInstances response.
type ec2InstancePage struct {
	XMLName   xml.Name `xml:"DescribeInstancesResponse"`
	Instances []struct {
		Private string   `xml:"privateIpAddress"`
		Public  string   `xml:"ipAddress"`
		V6      []string `xml:"networkInterfaceSet>item>ipv6AddressesSet>item>ipv6Address"`
	} `xml:"reservationSet>item>instancesSet>item"`
	NextToken string `xml:"nextToken"`
}

// addressesOfType returns one address of the given kind for each instance that has one.
func (p *ec2InstancePage) addressesOfType(kind string) []string {
	var list []string
	for _, i := range p.Instances {
		address := i.Private
		switch kind {
		case "public_v4":
			address = i.Public
		case "public_v6":
			address = cmp.Or(i.V6...)
		}
		if address != "" {
			list = append(list, address)
		}
	}
	return list
}

func ec2ErrorMessage(body []byte) string {
	var resp struct {
		Code    string `xml:"Errors>Error>Code"`
		Message string `xml:"Errors>Error>Message"`
	}
	if xml.Unmarshal(body, &resp) != nil || resp.Code == "" {
		return ""
	}
	return resp.Code + ": " + resp.Message
}
