-- Defines `redis`, makes all shared tables read-only, and returns the function that runs a script.

local sha1hex, native, freeze, place = ...

-- Of the running script: the function that runs a command, and the version of the protocol.
local host, resp

dofile, getfenv, loadfile, newproxy, print, setfenv = nil

-- No script code runs while the compiler does.
function load(reader, name)
  local pieces = {}
  repeat
    local ok, piece = pcall(reader)
    if not ok then return nil, piece end
    pieces[#pieces + 1] = piece
  until piece == nil or piece == ''
  return loadstring(table.concat(pieces), name or '=(load)')
end

local function refuse(text) return false, {err = 'ERR ' .. text} end

local function is_text(value) return type(value) == 'string' or type(value) == 'number' end

local function reply_of(make)
  return function(...)
    if select('#', ...) == 1 and type(...) == 'string' then return make(...) end
    return {err = 'ERR wrong number or type of arguments'}
  end
end

redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = '7.0.15', REDIS_VERSION_NUM = 0x07000f,
}

redis.status_reply = reply_of(function(text) return {ok = text} end)

redis.error_reply = reply_of(function(text)
  text = text:match('^%-?(%Z*)')
  local code, message = text:match('^([^ ]*) (.*)')
  return {err = (code or 'ERR') .. ' ' .. (message or text):match('^[\r\n]*(.-)[\r\n]*$')}
end)

redis.pcall = native(function(...) return true, host(resp, ...) end)

redis.call = native(function(...)
  local reply = host(resp, ...)
  return type(reply) ~= 'table' or not reply.err, reply
end)

redis.setresp = native(function(...)
  if select('#', ...) ~= 1 then return refuse('redis.setresp() requires one argument.') end
  local version = math.floor(tonumber(...) or 0)
  if version ~= 2 and version ~= 3 then return refuse('RESP version must be 2 or 3.') end
  resp = version
  return true
end)

redis.sha1hex = native(function(...)
  if select('#', ...) ~= 1 then return refuse('wrong number of arguments') end
  return true, sha1hex(is_text(...) and ... or '')
end)

redis.log = native(function(level, ...)
  if select('#', ...) == 0 then return refuse('redis.log() requires two arguments or more.') end
  level = tonumber(level)
  if not level then return refuse('First argument must be a number (log level).') end
  if level <= -1 or level >= 4 then return refuse('Invalid debug level.') end
  return true
end)

-- All writes are replicated, whatever the flags say.
redis.set_repl = native(function(flags)
  flags = tonumber(flags) or 0
  if flags > -1 and flags < 4 then return true end
  return refuse('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.')
end)

function redis.replicate_commands() return true end
function redis.breakpoint() return false end
function redis.debug() end

setmetatable(_G, {__index = native(function(_, name)
  return false, "Script attempted to access nonexistent global variable '" .. (is_text(name) and name or '?') .. "'"
end)})

freeze(getmetatable(_G), true)
freeze(getmetatable(''), true)
for _, value in pairs(_G) do
  if type(value) == 'table' then freeze(value, true) end
end

-- The text of an error, and where it was raised.
local function describe(why)
  local source, line = place(2)
  if source == '=[C]' then source, line = place(3) end
  local text = type(why) ~= 'table' and 'ERR ' .. tostring(why) or why.err
  return {is_text(text) and text or 'ERR unknown error', source and source .. ':' .. line}
end

return function(script, keys, argv, call)
  freeze(_G, false)
  KEYS, ARGV = keys, argv
  freeze(_G, true)
  host, resp = call, 2
  local ok, result = xpcall(script, describe)
  if not ok and type(result) ~= 'table' then result = {'ERR ' .. result} end
  return ok, result, resp
end
