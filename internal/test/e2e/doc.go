// Package e2e tests the real ctl binary with scripts: configuration directories, sockets, signals, exit codes.
//
// The scripts are testdata/script/<topic>/*.txtar in the language of github.com/rogpeppe/go-internal/testscript, one
// use case per file. Each script has its own loopback addresses in $A1 to $A4, so that scripts can run in parallel on
// the standard ports, and $HOME is its working directory. Commands in addition to testscript's own:
//
//	agent NAME ARGS...      start ctl agent ARGS in the background, with its output
//	                        in NAME.log, until the end of the script
//	start NAME COMMAND...   the same for any ctl command
//	signal NAME SIGNAL      send SIGNAL
//	halt NAME [SIGNAL]      send SIGTERM, or SIGNAL, and wait for it to exit
//	exit NAME CODE          wait for it to exit and check the exit code
//	logged NAME REGEXP      wait until NAME.log matches; with ! check that it does not
//	ready ADDRESS...        wait until each agent acknowledges a write
//	roles NAME=ADDRESS...   wait until these servers agree on a leader among
//	                        them; sets $LEADER and $LEADER_AT, and for the
//	                        others $FOLLOWER1, $FOLLOWER1_AT and so on
//	eventually CMD ARGS...  repeat a ctl command, or http or dns, until
//	                        it succeeds (http: with a status below 400); with
//	                        -out REGEXP also until its output matches, with
//	                        -log NAME REGEXP until NAME.log does
//	http METHOD URL [BODY]  send a request; status, headers and body are
//	                        stdout; BODY @FILE is the file's content
//	dns ADDRESS TYPE NAME   send a query to the agent's DNS server; the response
//	                        code, the answers and additional records are stdout
//	listen ADDRESS:PORT     open the port as a TCP service does; with ! close it
//	found NAME PORT ADDRESS...
//	                        wait until DNS (SRV, A) and HTTP of each agent return
//	                        one healthy instance of the service, on PORT; with !
//	                        until they return none
//	quiet TIME ADDRESS      wait until the server's Raft log has not grown for
//	                        TIME
//	send ADDRESS FILE       send the bytes of FILE, with LF as CRLF, close the
//	                        sending side, and print the response
//	capture NAME REGEXP     set $NAME to the first group of REGEXP in stdout
//	clock start             start measuring
//	clock LIMIT TEXT...     log the time since then with TEXT, and fail if it is
//	                        over LIMIT
//	fill FILE SIZE          make a file of SIZE bytes
//	flip GLOB OFFSET        flip one bit of the file
//	expand FILE...          replace ${NAME} in files with the script's variables
//
// Scripts that use a terminal need tmux, so they are integration tests and belong in testdata/terminal/<topic>.
//
// Additional condition: [root], true if the scripts run as root.
//
// TestHowTo runs the commands in the how-to pages about operating a cluster. Its file describes the format of such a
// page.
//
// Only tests that need the whole binary belong here. Test all other behavior in the package that implements it.
package e2e
