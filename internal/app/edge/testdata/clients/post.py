"""post.py URL BODY...: posts each body on one connection, and prints the answers."""

import http.client
import sys
import urllib.parse

url = urllib.parse.urlsplit(sys.argv[1])
connection = http.client.HTTPConnection(url.netloc)
for body in sys.argv[2:]:
    connection.request("POST", url.path, body, {"Content-Type": "application/json"})
    print(connection.getresponse().read().decode())
