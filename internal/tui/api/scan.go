package api

import "github.com/ctl-sh/ctl/internal/tui/jsonscan"

// frequent contains frequent strings of frames, so that they need no allocation.
var frequent = map[string]string{"put": "put", "del": "del", "at": "at", "services": "services", "nodes": "nodes", "checks:failing": "checks:failing", "raft": "raft", "members": "members"}

func word(b []byte) string {
	if s, ok := frequent[string(b)]; ok {
		return s
	}
	return string(b)
}

// scanFrame parses a frame. It returns false if it fails. Row refers to the line.
func scanFrame(line []byte) (f Frame, ok bool) {
	s := jsonscan.New(line)
	s.Object(func(field []byte) {
		switch string(field) {
		case "type":
			f.Type = word(s.Text())
		case "topic":
			f.Topic = word(s.Text())
		case "key":
			f.Key = string(s.Text())
		case "index":
			f.Index = s.Number()
		case "row":
			f.Row = s.Raw()
		case "position":
			f.Position = string(s.Text())
		default:
			s.Fail()
		}
	})
	return f, s.Done()
}

// scanSummary parses a row of the topic services. It returns false if it fails.
func scanSummary(b []byte) (j ServiceSummary, ok bool) {
	s := jsonscan.New(b)
	s.Object(func(field []byte) {
		switch string(field) {
		case "Name":
			j.Name = string(s.Text())
		case "Kind":
			j.Kind = string(s.Text())
		case "Tags":
			j.Tags = s.Texts()
		case "Instances":
			j.Instances = s.Count()
		case "Passing":
			j.Passing = s.Count()
		case "Warning":
			j.Warning = s.Count()
		case "Critical":
			j.Critical = s.Count()
		case "Maintenance":
			j.Maintenance = s.Count()
		case "FailingNode":
			j.FailingNode = string(s.Text())
		case "ProxyFor":
			j.ProxyFor = string(s.Text())
		default:
			s.Fail()
		}
	})
	return j, s.Done()
}
