package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/credentials/xds"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	xdsgrpc "google.golang.org/grpc/xds"
)

// usage: greeter call SERVICE METHOD, or greeter serve ADDRESS:PORT
func main() {
	run := call
	if os.Args[1] == "serve" {
		run = serve
	}
	if err := run(os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func call(args []string) error {
	creds, err := xds.NewClientCredentials(xds.ClientOptions{FallbackCreds: insecure.NewCredentials()})
	if err != nil {
		return err
	}
	conn, err := grpc.NewClient("xds:///"+args[0], grpc.WithTransportCredentials(creds))
	if err != nil {
		return err
	}
	defer conn.Close()
	answer := &grpc_health_v1.HealthCheckResponse{}
	err = conn.Invoke(context.Background(), "/grpc.health.v1.Health/"+args[1], &grpc_health_v1.HealthCheckRequest{}, answer)
	fmt.Println(answer)
	return err
}

func serve(args []string) error {
	creds, err := xds.NewServerCredentials(xds.ServerOptions{FallbackCreds: insecure.NewCredentials()})
	if err != nil {
		return err
	}
	server, err := xdsgrpc.NewGRPCServer(grpc.Creds(creds))
	if err != nil {
		return err
	}
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	ln, err := net.Listen("tcp", args[0])
	if err != nil {
		return err
	}
	return server.Serve(ln)
}
