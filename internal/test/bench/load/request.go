package load

import "strconv"

// AppendPutKey appends a KV write whose value is that of AppendValue for client and n.
func AppendPutKey(buf []byte, host, key string, client, n, size int) []byte {
	buf = append(buf, "PUT /v1/kv/"...)
	buf = append(buf, key...)
	buf = append(buf, " HTTP/1.1\r\nHost: "...)
	buf = append(buf, host...)
	buf = append(buf, "\r\nContent-Length: "...)
	buf = strconv.AppendInt(buf, int64(size), 10)
	buf = append(buf, "\r\n\r\n"...)
	return AppendValue(buf, client, n, size)
}

// AppendValue appends a value of size bytes that differs for each client and n, because writing the same value
// again would change nothing.
func AppendValue(buf []byte, client, n, size int) []byte {
	at := len(buf)
	buf = strconv.AppendInt(buf, int64(client), 36)
	buf = append(buf, '.')
	buf = strconv.AppendInt(buf, int64(n), 36)
	for i := len(buf) - at; i < size; i++ {
		buf = append(buf, 'a'+byte(i*7+n)%26)
	}
	return buf
}

// AppendGet appends a GET. path may contain a query.
func AppendGet(buf []byte, host, path string) []byte {
	buf = append(buf, "GET "...)
	buf = append(buf, path...)
	buf = append(buf, " HTTP/1.1\r\nHost: "...)
	buf = append(buf, host...)
	return append(buf, "\r\n\r\n"...)
}

// AppendPut appends a PUT with a JSON body.
func AppendPut(buf []byte, host, path string, body []byte) []byte {
	buf = append(buf, "PUT "...)
	buf = append(buf, path...)
	buf = append(buf, " HTTP/1.1\r\nHost: "...)
	buf = append(buf, host...)
	buf = append(buf, "\r\nContent-Length: "...)
	buf = strconv.AppendInt(buf, int64(len(body)), 10)
	buf = append(buf, "\r\n\r\n"...)
	return append(buf, body...)
}
