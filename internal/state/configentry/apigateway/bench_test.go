package apigateway

import (
	"fmt"
	"testing"
)

// BenchmarkReconcile measures a change of an entry beside 1,000 routes.
func BenchmarkReconcile(b *testing.B) {
	s := state{}
	write := func(text string) {
		s.write(b, text)
	}
	write(`{"Kind":"api-gateway","Name":"ag","Listeners":[{"Name":"l","Port":1,"Protocol":"http"}]}`)
	write(`{"Kind":"proxy-defaults","Config":{"protocol":"http"}}`)
	for i := range 1000 {
		write(fmt.Sprintf(`{"Kind":"http-route","Name":"r%03d","Parents":[{"Name":"ag"}],"Rules":[{"Services":[{"Name":"s%d"}]}]}`, i, i))
	}
	s.apply(b, Reconcile(s, "dc1", start))
	for b.Loop() {
		if len(Reconcile(s, "dc1", start)) != 0 {
			b.Fatal("entries change again")
		}
	}
}
