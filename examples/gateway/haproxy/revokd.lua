-- http-request lua.revokd URL closed|open: asks revokd about a request, and sets txn.revokd_allows if it may pass.
-- A rule must deny every request without that variable. With open, a request also passes if revokd does not answer.
local named = {
  authorization = ", ", cookie = "; ", origin = ", ", ["revokd-after"] = ", ", ["sec-websocket-protocol"] = ", ",
  accept = ", ", ["sec-fetch-mode"] = ", ",
}
-- These have the page's URL, which may be a mail link that is used up.
local page = {
  referer = true, ["ping-from"] = true, ["hx-current-url"] = true, ["turbo-referrer"] = true,
  ["next-url"] = true, ["next-router-state-tree"] = true,
}
local told = {
  "www-authenticate", "retry-after", "set-cookie",
  "access-control-allow-origin", "access-control-allow-credentials", "access-control-expose-headers",
}

core.register_action("revokd", { "http-req" }, function(txn, url, away)
  local headers, others = { ["x-forwarded-uri"] = { txn.f:url() } }, {}
  headers["x-forwarded-method"] = { txn.f:method() }
  headers["x-forwarded-host"] = { txn.f:req_hdr("host") or "-" }
  for name, sent in pairs(txn.http:req_get_headers()) do
    if named[name] then
      headers[name] = { table.concat(sent, named[name], 0, #sent) }
    elseif not page[name] then
      others[#others + 1] = table.concat(sent, ";", 0, #sent)
    end
  end
  -- Any header may have a token. They go in one, so that those such as Content-Length do not apply to this request.
  if others[1] then headers["x-other-headers"] = { table.concat(others, ";") } end
  local res
  for _ = 1, 3 do -- status 0 means that a kept connection has broken, which says nothing about the next one
    res = core.httpclient():get { url = url, headers = headers, timeout = 1000 }
    if res.status ~= 0 then break end
  end
  local answer = res.headers or {}
  -- HAProxy makes up these two statuses if no answer comes. An answer of revokd is never an outage.
  local outage = (res.status == 503 or res.status == 504) and not answer["x-revokd-status"]
  if res.status == 200 or outage and away == "open" then
    if answer["x-user"] then txn.http:req_set_header("X-User", answer["x-user"][0]) end
    txn:set_var("txn.revokd_allows", true)
    return
  end
  if not answer["x-revokd-status"] then
    answer = { ["retry-after"] = { [0] = "1" }, ["access-control-allow-origin"] = { [0] = "*" } }
  end
  local reply = txn:reply()
  reply:set_status(res.status == 401 and 401 or 503)
  for _, name in ipairs(told) do
    for i = 0, answer[name] and #answer[name] or -1 do reply:add_header(name, answer[name][i]) end
  end
  txn:done(reply)
end, 2)
