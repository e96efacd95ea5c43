using Workerd = import "/workerd/workerd.capnp";

# The command line gives the socket its address, and the disk its directory.
const config :Workerd.Config = (
  services = [
    (name = "counter", worker = (
      modules = [(name = "workerd.js", esModule = embed "workerd.js")],
      compatibilityDate = "2025-10-01",
      durableObjectNamespaces = [
        (className = "Counter", uniqueKey = "counter", enableSql = true, preventEviction = true),
        (className = "Board", uniqueKey = "board", enableSql = true, preventEviction = true),
        (className = "Chat", uniqueKey = "chat", enableSql = true, preventEviction = true),
      ],
      durableObjectStorage = (localDisk = "disk"),
      bindings = [
        (name = "COUNTERS", durableObjectNamespace = "Counter"),
        (name = "BOARDS", durableObjectNamespace = "Board"),
        (name = "CHATS", durableObjectNamespace = "Chat"),
      ],
    )),
    (name = "disk", disk = (writable = true)),
  ],
  sockets = [(name = "http", http = (), service = "counter")],
);
