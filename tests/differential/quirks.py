"""All that a seed can draw. A row is: name, the clients' tag that it applies to, its chance in percent, and its variants, if any."""

# What is asked for, by whom, and what happens between the two pulls. These decide what the right result is.
REQUEST = [
    ("size", "all", 35, "0 1 2097152 2097153 40000000"),  # of the main layer or file; 3 MB by default
    ("size", "web", 30, "24000000"),  # large files are throttled for each connection, which makes p2p read parallel ranges
    ("then", "all", 45, "moved moved deleted stranger made-private"),  # "stranger": the second caller has no credentials
    ("missing", "all", 4, "name file"),
    ("wrong-password", "all", 3, ""),
    ("private", "registry", 25, "token token basic"),
    ("login", "registry", 15, ""),  # credentials for a public image
    ("repository", "registry", 30, "app a/b/c/d team/blobs/app team/manifests/tags v2/app my.team/a__b--c"),
    ("port", "registry", 15, ""),
    ("tag", "image", 20, "latest _V1.0-rc.1 sha256-0123.sig longest"),
    ("by-digest", "image", 15, ""),
    ("format", "image", 50, "docker untyped"),  # "untyped": without the optional mediaType field
    ("index", "image", 40, "flat flat attested"),
    ("layers", "image", 30, "repeated many foreign uncompressed sha512"),
    ("large-manifest", "image", 6, ""),
    ("private", "hub", 30, "gated hidden"),
    ("login", "hub", 20, ""),
    ("repository", "hub", 35, "gpt2 datasets/org/data org/resolve org/Model-v1.5_x"),
    ("revision", "hub", 30, "refs/pr/1 v1.0 commit"),
    ("file-name", "hub", 35, "blank plus percent unicode resolve dots hash"),
    ("range", "hub-curl", 50, "0-0 100- -100 1000-2000 0-99999999999 99999999999- 0-1,5-6"),
    ("private", "web", 35, "header header-file api-key cookie netrc userinfo query"),
    ("sha256", "web", 40, "right right right right wrong"),
    ("file-name", "web", 30, "blank plus percent unicode query fragment dots slash"),
    ("host", "web", 15, "127.0.0.1 [::1] web.test:5000 WEB.test"),
    ("stdout", "web", 20, ""),
    ("url-on-stdin", "web", 8, ""),
    ("untrusted", "web", 2, ""),
]

# How the upstream behaves. Most of it is allowed by RFC 9110 or the OCI distribution specification; the rest is seen on real servers.
SERVER = [
    ("http2", "all", 15, ""),
    ("plain-http", "hub web", 20, ""),
    ("framing", "all", 20, "chunked chunked close"),  # no Content-Length
    ("connection", "all", 15, "close dropped http1.0"),  # "dropped": closed after each response, without notice
    ("headers", "all", 15, "lower-case large early-hints"),
    ("head", "all", 20, "400 401 403 404 405 501 length-0 no-length hang-up"),  # of layers and files
    ("ranges", "all", 30, "none ignored unadvertised short unknown-total refused no-conditions"),
    ("etag", "all", 35, "none weak unquoted changing constant"),
    ("encoding", "all", 12, "negotiated negotiated labelled"),  # "labelled": Content-Encoding: gzip, whatever was accepted
    ("cdn", "all", 45, "plain signed get-only single-use"),
    ("plain-cdn", "image", 20, ""),  # the CDN, if there is one, has no TLS
    ("redirect", "all", 25, "301 302 303 307 308 chain"),  # relative, before each layer or file
    ("slow", "all", 6, ""),  # each response comes late
    ("one-connection", "web", 6, "429 503"),
    ("anonymous-429", "registry hub", 8, ""),
    ("open", "registry", 25, ""),  # no tokens for public images
    ("token", "registry", 35, "access_token long no-post expiring login-only"),
    ("challenge", "registry", 25, "no-scope lower-case reordered query two"),
    ("own-realm", "registry", 50, ""),  # the token service is on the registry's host
    ("denial", "registry", 15, "403 404"),
    ("manifest", "registry", 30, "no-digest no-head charset chunked strict-accept redirected"),
    ("forwarded", "registry", 8, ""),  # every request is redirected to another registry
    ("gateway", "registry", 6, ""),  # the same for /v2/ too, so that only the other registry sends challenges
    ("base-path", "hub", 15, ""),  # the hub lies below a path, as in Artifactory
    ("needs-range", "web", 5, ""),  # status 400 for a GET of the file without a Range
    ("pages", "registry hub", 50, "relative absolute"),
    ("no-referrers", "registry", 30, ""),
    ("renamed", "hub", 12, ""),
    ("resolve-cache", "hub", 40, ""),  # small files are behind a relative redirect
    ("xet", "hub", 25, ""),
    # One fault for each pull, at the first layer or file.
    ("fault", "all", 30, "429 429-date 503 500 502 408 hang-up cut cut-late stall corrupt"),
    ("quota", "hub web", 8, ""),  # status 429 with a RateLimit header, and no Retry-After
    ("range-fault", "all", 20, "403 429 500 hang-up cut whole"),  # at the first range that does not start at 0
    ("first-request", "all", 8, "429 503 hang-up"),
    ("corrupt", "all", 3, ""),
    ("replaced", "web", 8, "1 2 4"),  # the file changes after so many requests
    ("outage", "all", 12, "refused 503"),  # during the second pull
    ("past-outage", "registry hub", 8, ""),  # a further pull meets status 503, just before the second one
]

# How p2p is set up, and what breaks there.
SETUP = [
    ("trust", "all", 55, "cluster-key cluster-key peers"),
    ("hosts", "all", 60, "in-turn in-turn together peer-killed peer-frozen peer-killed-midway"),  # two hosts; one by default
    ("store", "all", 20, "small small-disk"),
    ("tracker", "all", 20, "dead frozen"),
    ("restart", "all", 10, ""),  # of the second pull's agent
    ("no-way-out", "fallback", 8, "refused silent"),  # the agent's proxy
    ("no-agent", "web", 45, ""),
    ("own-roots", "web", 15, ""),  # only the command has SSL_CERT_FILE
]
