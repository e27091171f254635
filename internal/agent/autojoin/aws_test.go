package autojoin

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// A two-page DescribeInstances response. The last instance is still starting.
const (
	ec2First = `<?xml version="1.0" encoding="UTF-8"?>
<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">
    <requestId>8f7724cf-496f-496e-8fe3-example</requestId>
    <reservationSet>
        <item>
            <reservationId>r-1234567890abcdef0</reservationId>
            <ownerId>123456789012</ownerId>
            <instancesSet>
                <item>
                    <instanceId>i-1234567890abcdef0</instanceId>
                    <instanceState><code>16</code><name>running</name></instanceState>
                    <privateDnsName>ip-10-0-0-12.eu-west-1.compute.internal</privateDnsName>
                    <privateIpAddress>10.0.0.12</privateIpAddress>
                    <ipAddress>203.0.113.12</ipAddress>
                    <tagSet><item><key>role</key><value>server</value></item></tagSet>
                    <networkInterfaceSet>
                        <item>
                            <networkInterfaceId>eni-1</networkInterfaceId>
                            <ipv6AddressesSet>
                                <item><ipv6Address>2001:db8:1234:1a2b::123</ipv6Address></item>
                                <item><ipv6Address>2001:db8:1234:1a2b::124</ipv6Address></item>
                            </ipv6AddressesSet>
                            <privateIpAddress>10.0.0.12</privateIpAddress>
                        </item>
                    </networkInterfaceSet>
                </item>
                <item><instanceId>i-2</instanceId><privateIpAddress>10.0.0.13</privateIpAddress></item>
            </instancesSet>
        </item>
    </reservationSet>
    <nextToken>page+2/=</nextToken>
</DescribeInstancesResponse>`
	ec2Second = `<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">
    <reservationSet>
        <item><instancesSet><item><instanceId>i-3</instanceId><privateIpAddress>10.0.1.12</privateIpAddress></item></instancesSet></item>
        <item><instancesSet><item><instanceId>i-4</instanceId></item></instancesSet></item>
    </reservationSet>
</DescribeInstancesResponse>`
)

// startFakeEC2 returns a server that responds like EC2 to requests signed with these credentials.
func startFakeEC2(t *testing.T, creds awssdk.Credentials, region string) *httptest.Server {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		form, err := url.ParseQuery(string(body))
		if err != nil {
			t.Errorf("body %q: %v", body, err)
		}
		if err := verifySignature(req, body, creds, region); err != nil {
			t.Error(err)
		}
		token := form.Get("NextToken")
		form.Del("NextToken")
		const want = "Action=DescribeInstances&Filter.1.Name=tag%3Arole&Filter.1.Value.1=a+server&Filter.2.Name=instance-state-name" +
			"&Filter.2.Value.1=running&MaxResults=1000&Version=2016-11-15"
		if got := form.Encode(); got != want {
			t.Errorf("query\n got %s\nwant %s", got, want)
		}
		switch token {
		case "":
			writeResponse(w, http.StatusOK, ec2First)
		case "page+2/=":
			writeResponse(w, http.StatusOK, ec2Second)
		default:
			t.Errorf("asked for page %q", token)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// verifySignature re-signs a received request and compares the signatures.
func verifySignature(req *http.Request, body []byte, creds awssdk.Credentials, region string) error {
	at, err := time.Parse("20060102T150405Z", req.Header.Get("X-Amz-Date"))
	if err != nil {
		return err
	}
	resigned, err := http.NewRequest(req.Method, "http://"+req.Host+req.URL.String(), strings.NewReader(string(body)))
	if err != nil {
		return err
	}
	resigned.Header.Set("Content-Type", req.Header.Get("Content-Type"))
	sum := sha256.Sum256(body)
	if err := v4.NewSigner().SignHTTP(req.Context(), creds, resigned, hex.EncodeToString(sum[:]), "ec2", region, at); err != nil {
		return err
	}
	if got, want := req.Header.Get("Authorization"), resigned.Header.Get("Authorization"); got != want || got == "" {
		return fmt.Errorf("signature\n got %s\nwant %s", got, want)
	}
	if got := req.Header.Get("X-Amz-Security-Token"); got != creds.SessionToken {
		return fmt.Errorf("session token %q, want %q", got, creds.SessionToken)
	}
	return nil
}

func TestAWS(t *testing.T) {
	isolateHome(t)
	s := startFakeEC2(t, awssdk.Credentials{AccessKeyID: "AKIA", SecretAccessKey: "s3cret", SessionToken: "t0ken"}, "eu-west-1")
	entry := `provider=aws region=eu-west-1 tag_key=role tag_value="a server" access_key_id=AKIA secret_access_key=s3cret session_token=t0ken endpoint=` + s.URL
	for kind, want := range map[string]string{
		"":                      "10.0.0.12 10.0.0.13 10.0.1.12",
		" addr_type=private_v4": "10.0.0.12 10.0.0.13 10.0.1.12",
		" addr_type=public_v4":  "203.0.113.12",
		" addr_type=public_v6":  "2001:db8:1234:1a2b::123",
	} {
		expectAddresses(t, newTestFinder(t, entry+kind, nil), want)
	}
}

// TestAWSUsesInstanceMetadata gets region and credentials only from the instance's role.
func TestAWSUsesInstanceMetadata(t *testing.T) {
	isolateHome(t)
	s := startFakeEC2(t, awssdk.Credentials{AccessKeyID: "ASIA", SecretAccessKey: "r0le", SessionToken: "r0letoken"}, "eu-north-1")
	metadata := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch req.URL.Path {
		case "/latest/api/token":
			w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
			writeResponse(w, http.StatusOK, "metadata-token")
		case "/latest/dynamic/instance-identity/document":
			writeResponse(w, http.StatusOK, `{"accountId": "123456789012", "region": "eu-north-1", "privateIp": "10.0.0.12"}`)
		case "/latest/meta-data/iam/security-credentials/", "/latest/meta-data/iam/security-credentials-extended/":
			writeResponse(w, http.StatusOK, "consul-role")
		default:
			writeResponse(w, http.StatusOK, `{"Code": "Success", "Type": "AWS-HMAC", "AccessKeyId": "ASIA", "SecretAccessKey": "r0le", "Token": "r0letoken", "Expiration": "2199-01-01T00:00:00Z"}`)
		}
	}))
	defer metadata.Close()
	t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", metadata.URL)
	expectAddresses(t, newTestFinder(t, `provider=aws tag_key=role tag_value="a server" endpoint=`+s.URL, nil), "10.0.0.12 10.0.0.13 10.0.1.12")
}

func TestAWSFails(t *testing.T) {
	isolateHome(t)
	status, text := http.StatusOK, ""
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { writeResponse(w, status, text) }))
	defer s.Close()
	keys := " access_key_id=AKIA secret_access_key=s3cret endpoint=" + s.URL
	for _, tt := range []struct {
		name, entry string
		status      int
		body, want  string
	}{
		{"a key without the right", "region=x" + keys, http.StatusForbidden, `<?xml version="1.0" encoding="UTF-8"?>
<Response><Errors><Error><Code>UnauthorizedOperation</Code><Message>You are not authorized to perform this operation. User: arn:aws:iam::1:user/AKIA</Message></Error></Errors><RequestID>1</RequestID></Response>`,
			"status 403 Forbidden: UnauthorizedOperation: You are not authorized to perform this operation. User: arn:aws:iam::1:user/hidden"},
		{"no machine has the tag", "region=x" + keys, http.StatusOK, `<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/"><requestId>1</requestId><reservationSet/></DescribeInstancesResponse>`, "no matching running instances found"},
		{"a proxy answers", "region=x" + keys, http.StatusBadGateway, "<html>bad gateway</html>", "POST " + s.URL + "/: status 502 Bad Gateway"},
		{"another document", "region=x" + keys, http.StatusOK, "<html></html>", "cannot read the response: expected element type <DescribeInstancesResponse>"},
		{"pages without an end", "region=x" + keys, http.StatusOK, ec2First, errPaginationLoop.Error()},
		{"no region", keys, 0, "", "region is not set and could not be detected on this host"},
		{"no credentials", "region=x", 0, "", "no credentials found; set access_key_id and secret_access_key, or attach an IAM role to the instance"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			status, text = tt.status, tt.body
			expectAddresses(t, newTestFinder(t, "provider=aws tag_key=a tag_value=b "+tt.entry, nil), "error: "+tt.want)
		})
	}
}

func TestEC2Endpoint(t *testing.T) {
	t.Parallel()
	for region, want := range map[string]string{"eu-west-1": "https://ec2.eu-west-1.amazonaws.com/", "cn-north-1": "https://ec2.cn-north-1.amazonaws.com.cn/"} {
		if got := ec2Endpoint(region); got != want {
			t.Errorf("endpoint of %s = %s, want %s", region, got, want)
		}
	}
}
