package source

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// quoteOperand quotes a command's first positional argument. One that begins with "-" would otherwise be parsed as a
// flag, such as -http-addr.
func quoteOperand(s string) string {
	if strings.HasPrefix(s, "-") {
		return "-- " + shellquote.Quote(s)
	}
	return shellquote.Quote(s)
}

// QuoteCommandLine shell-quotes args and joins them into a command line.
func QuoteCommandLine(args []string) string {
	quoted := make([]string, len(args))
	for i, w := range args {
		quoted[i] = shellquote.Quote(w)
	}
	return strings.Join(quoted, " ")
}

func joinNonEmpty(args ...string) string {
	var b strings.Builder
	for _, w := range args {
		if w == "" {
			continue
		}
		if b.Len() > 0 {
			b.WriteByte(' ')
		}
		b.WriteString(w)
	}
	return b.String()
}

// formatFlag returns -name=value, or "" for an empty value.
func formatFlag(name, value string) string {
	if value == "" {
		return ""
	}
	return "-" + name + "=" + shellquote.Quote(value)
}

func stringIf(cond bool, s string) string {
	if cond {
		return s
	}
	return ""
}

// formatCurlCommand returns a command line for a request that no ctl command supports.
func formatCurlCommand(method, path string, body any) string {
	data := ""
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			panic(fmt.Sprintf("encode %T: %v", body, err)) // maps of strings always encode
		}
		data = "-d " + shellquote.Quote(string(text))
	}
	return joinNonEmpty("curl -X", method, data, `"${CONSUL_HTTP_ADDR:-127.0.0.1:8500}`+path+`"`)
}

// maxInlineValueSize is the maximum size of a value in a command line.
const maxInlineValueSize = 4096

// formatKeyValueArgs returns the key and value arguments for kv put.
func formatKeyValueArgs(key string, value []byte) string {
	text := string(value)
	printable := utf8.Valid(value) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) && r != '\n' && r != '\t' })
	switch {
	case len(value) > maxInlineValueSize:
		return joinNonEmpty(quoteOperand(key), "@FILE")
	case len(value) == 0:
		return quoteOperand(key)
	case !printable:
		return joinNonEmpty("-base64", quoteOperand(key), base64.StdEncoding.EncodeToString(value))
	case strings.HasPrefix(text, "@") || text == "-":
		return joinNonEmpty("-base64", quoteOperand(key), base64.StdEncoding.EncodeToString(value))
	default:
		return joinNonEmpty(quoteOperand(key), shellquote.Quote(text))
	}
}

func formatCASFlags(unconditional bool, modifyIndex uint64) string {
	if unconditional {
		return ""
	}
	return fmt.Sprintf("-cas -modify-index=%d", modifyIndex)
}

// Command implements Action.
func (a MaintainNode) Command() string {
	if a.Enable {
		return joinNonEmpty("ctl drain", formatFlag("reason", a.Reason), quoteOperand(a.Node))
	}
	return joinNonEmpty("ctl drain -undo", quoteOperand(a.Node))
}

func formatMaintenanceFlags(enable bool, reason string) string {
	if enable {
		return joinNonEmpty("-enable", formatFlag("reason", reason))
	}
	return "-disable"
}

// Describe implements Action.
func (a MaintainNode) Describe() string {
	if a.Enable {
		return "put node " + a.Node + " into maintenance"
	}
	return "take node " + a.Node + " out of maintenance"
}

// Command implements Action.
func (a MaintainService) Command() string {
	return joinNonEmpty("ctl maint", formatMaintenanceFlags(a.Enable, a.Reason), formatFlag("service", a.ID))
}

// Describe implements Action.
func (a MaintainService) Describe() string {
	if a.Enable {
		return fmt.Sprintf("put service %s on %s into maintenance", a.ID, a.Node)
	}
	return fmt.Sprintf("take service %s on %s out of maintenance", a.ID, a.Node)
}

// Command implements Action.
func (a DeregisterService) Command() string {
	if !a.Local {
		return joinNonEmpty("ctl services deregister", formatFlag("node", a.Node), formatFlag("id", a.ID))
	}
	return joinNonEmpty("ctl services deregister", formatFlag("id", a.ID))
}

// Describe implements Action.
func (a DeregisterService) Describe() string {
	return fmt.Sprintf("deregister service %s on %s", a.ID, a.Node)
}

// Command implements Action.
func (a DeregisterNode) Command() string {
	return formatCurlCommand("PUT", "/v1/catalog/deregister", map[string]string{"Node": a.Node})
}

// Describe implements Action.
func (a DeregisterNode) Describe() string {
	return "deregister node " + a.Node + " with its services and checks"
}

// Command implements Action.
func (a PutKey) Command() string {
	flags := ""
	if a.Flags != 0 {
		flags = fmt.Sprintf("-flags=%d", a.Flags)
	}
	return joinNonEmpty("ctl kv put", formatCASFlags(a.Unconditional, a.Index), flags, formatKeyValueArgs(a.Key, a.Value))
}

// Describe implements Action.
func (a PutKey) Describe() string { return "write key " + a.Key }

// Command implements Action.
func (a DeleteKey) Command() string {
	return joinNonEmpty("ctl kv delete", formatCASFlags(a.Unconditional, a.Index), quoteOperand(a.Key))
}

// Describe implements Action.
func (a DeleteKey) Describe() string { return "delete key " + a.Key }

// Command implements Action.
func (a DeleteTree) Command() string {
	return joinNonEmpty("ctl kv delete -recurse", quoteOperand(a.Prefix))
}

// Describe implements Action.
func (a DeleteTree) Describe() string { return "delete all keys under " + a.Prefix }

// Command implements Action.
func (a ForceLeave) Command() string {
	return joinNonEmpty("ctl force-leave", stringIf(a.Prune, "-prune"), quoteOperand(a.Member))
}

// Describe implements Action.
func (a ForceLeave) Describe() string { return "mark member " + a.Member + " as left" }

// Command implements Action.
func (a Join) Command() string {
	return joinNonEmpty("ctl join", stringIf(a.WAN, "-wan"), quoteOperand(a.Address))
}

// Describe implements Action.
func (a Join) Describe() string { return "join the member at " + a.Address }

// Command implements Action.
func (a TransferLeader) Command() string {
	return joinNonEmpty("ctl operator raft transfer-leader", formatFlag("id", a.ID))
}

// Describe implements Action.
func (a TransferLeader) Describe() string {
	if a.ID == "" {
		return "transfer leadership to another server"
	}
	return "transfer leadership to " + nameOrID(a.Name, a.ID)
}

// Command implements Action.
func (a RemovePeer) Command() string {
	return joinNonEmpty("ctl operator raft remove-peer", formatFlag("id", a.ID))
}

// Describe implements Action.
func (a RemovePeer) Describe() string {
	return "remove server " + nameOrID(a.Name, a.ID) + " from Raft"
}

func nameOrID(name, id string) string {
	if name == "" {
		return id
	}
	return name
}

// Command implements Action.
func (a DestroySession) Command() string {
	return joinNonEmpty("ctl session destroy", quoteOperand(a.ID))
}

// Describe implements Action.
func (a DestroySession) Describe() string { return "destroy session " + a.ID }

// Command implements Action.
func (a ReleaseLock) Command() string {
	return joinNonEmpty("ctl kv put -release", formatFlag("session", a.Session), quoteOperand(a.Key), `"$(ctl kv get `+quoteOperand(a.Key)+`)"`)
}

// Describe implements Action.
func (a ReleaseLock) Describe() string { return "unlock key " + a.Key }
