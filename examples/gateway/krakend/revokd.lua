-- KrakenD asks revokd about each request. mode is check, require, renew or open. A request passes only after the
-- answer 200: the script cannot tell an outage from another error. KrakenD's HTTP client has no time limit.
-- Written from KrakenD's source, and not run.
function revokd(request, mode)
  local authorization = request:headers("Authorization")
  -- The script sees only the first header of a name, so the application must get no other.
  request:headers("Authorization", authorization)
  local headers = {
    ["Authorization"] = authorization,
    ["Cookie"] = request:headers("Cookie"),
    ["Revokd-After"] = request:headers("Revokd-After"),
    ["X-Forwarded-Uri"] = "/?" .. request:query(),
  }
  request:headers("Cookie", headers["Cookie"])
  local answered, res = pcall(http_response.new, "http://127.0.0.1:7950/gateway/" .. mode, "GET", "", headers)
  local status = 503
  if answered then
    status = res:statusCode()
    res:close()
  end
  if status ~= 200 then custom_error("", status == 401 and 401 or 503) end
end
