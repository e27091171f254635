// Command steady calls a service of the mesh again and again with one gRPC channel, and prints a line for each call:
// the address of the instance that has answered, or "failed" and the reason.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/credentials/xds"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	_ "google.golang.org/grpc/xds" // the scheme xds
)

func main() {
	creds, err := xds.NewClientCredentials(xds.ClientOptions{FallbackCreds: insecure.NewCredentials()})
	if err != nil {
		log.Fatal(err)
	}
	conn, err := grpc.NewClient("xds:///"+os.Args[1], grpc.WithTransportCredentials(creds))
	if err != nil {
		log.Fatal(err)
	}
	client := grpc_health_v1.NewHealthClient(conn)
	for {
		var from peer.Peer
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		if _, err := client.Check(ctx, &grpc_health_v1.HealthCheckRequest{}, grpc.Peer(&from)); err != nil {
			fmt.Println("failed", err)
		} else {
			fmt.Println(from.Addr)
		}
		cancel()
		time.Sleep(5 * time.Millisecond)
	}
}
