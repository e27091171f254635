package entry

import "testing"

func TestRedirectExcludesFailover(t *testing.T) {
	e, err := Parse([]byte(`{"Kind":"service-resolver","Name":"web","Redirect":{"Datacenter":"dc2"},"Failover":{"*":{"Datacenters":["dc3"]}}}`))
	if err != nil {
		t.Fatal(err)
	}
	if err, want := NormalizeAndValidate(e), "Redirect and Failover cannot both be set"; err == nil || err.Error() != want {
		t.Errorf("error %v, want %s", err, want)
	}
}
