-- Swaps and watches a key through the JSON gateway at the URL in the first argument. Like APISIX, it keeps revisions as
-- numbers.
local cjson = require("cjson")

local KEY = "YWNjb3VudA==" -- "account"
local VALUES = { "MQ==", "Mg==", "Mw==" }

-- Returns the first `count` messages of the response.
local function call(path, request, count)
    local curl = "echo $$; exec curl --silent --no-buffer --noproxy '*' --max-time 120 --data '%s' '%s/v3/%s'"
    local pipe = io.popen(curl:format(cjson.encode(request), arg[1], path))
    local pid, messages = pipe:read(), {}
    for at = 1, count do
        local line = assert(pipe:read(), "the response has ended")
        messages[at] = cjson.decode(line)
    end
    if path == "watch" then
        os.execute("kill " .. pid)
    end
    pipe:close()
    return unpack(messages)
end

local revision = tonumber(call("kv/put", { key = KEY }, 1).header.revision)
for _, value in ipairs(VALUES) do
    local swap = {
        compare = { { key = KEY, target = "MOD", mod_revision = revision } },
        success = { { request_put = { key = KEY, value = value } } },
    }
    assert(call("kv/txn", swap, 1).succeeded, "the swap failed")
    assert(not call("kv/txn", swap, 1).succeeded, "a stale swap succeeded")

    local _, changed = call("watch", { create_request = { key = KEY, start_revision = revision + 1 } }, 2)
    local events = assert(changed.result.events, "the watch was canceled")
    assert(#events == 1 and events[1].kv.value == value, "the watch got other events")
    revision = tonumber(events[1].kv.mod_revision)
end
print(("swapped and watched %d times"):format(#VALUES))
