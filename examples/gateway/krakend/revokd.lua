-- KrakenD asks revokd about each request. mode is check, require, renew or open. A request passes only after the
-- answer 200: the script cannot tell an outage from another error. KrakenD's HTTP client has no time limit.
-- Written from KrakenD's source, and not run.
-- List every name in the input_headers of an endpoint here. The application gets no other header.
local asked = { "Authorization", "Cookie", "Revokd-After" }

function revokd(request, mode)
  local headers = { ["X-Forwarded-Uri"] = "/?" .. request:query() }
  for _, name in ipairs(asked) do
    headers[name] = request:headers(name)
    -- The script sees only the first header of a name, so the application must get no other.
    request:headers(name, headers[name])
  end
  local answered, res = pcall(http_response.new, "http://127.0.0.1:7950/gateway/" .. mode, "GET", "", headers)
  local status = 503
  if answered then
    status = res:statusCode()
    res:close()
  end
  if status ~= 200 then custom_error("", status == 401 and 401 or 503) end
end
