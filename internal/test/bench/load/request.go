package load

import "strconv"

// PutKey appends the write of a key with the Value for client and n.
func PutKey(buf []byte, host, key string, client, n, size int) []byte {
	buf = append(buf, "PUT /v1/kv/"...)
	buf = append(buf, key...)
	buf = append(buf, " HTTP/1.1\r\nHost: "...)
	buf = append(buf, host...)
	buf = append(buf, "\r\nContent-Length: "...)
	buf = strconv.AppendInt(buf, int64(size), 10)
	buf = append(buf, "\r\n\r\n"...)
	return Value(buf, client, n, size)
}

// Value appends a value of size bytes that differs for each client and n, because writing the same value
// again would change nothing.
func Value(buf []byte, client, n, size int) []byte {
	at := len(buf)
	buf = strconv.AppendInt(buf, int64(client), 36)
	buf = append(buf, '.')
	buf = strconv.AppendInt(buf, int64(n), 36)
	for i := len(buf) - at; i < size; i++ {
		buf = append(buf, 'a'+byte(i*7+n)%26)
	}
	return buf
}

// Get appends a GET. path may contain a query.
func Get(buf []byte, host, path string) []byte {
	buf = append(buf, "GET "...)
	buf = append(buf, path...)
	buf = append(buf, " HTTP/1.1\r\nHost: "...)
	buf = append(buf, host...)
	return append(buf, "\r\n\r\n"...)
}

// Put appends a PUT with a JSON body.
func Put(buf []byte, host, path string, body []byte) []byte {
	buf = append(buf, "PUT "...)
	buf = append(buf, path...)
	buf = append(buf, " HTTP/1.1\r\nHost: "...)
	buf = append(buf, host...)
	buf = append(buf, "\r\nContent-Length: "...)
	buf = strconv.AppendInt(buf, int64(len(body)), 10)
	buf = append(buf, "\r\n\r\n"...)
	return append(buf, body...)
}
