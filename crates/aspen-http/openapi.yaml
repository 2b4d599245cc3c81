openapi: 3.1.0
info:
  title: Aspen
  version: '1'
  description: Bytes that are not UTF-8 appear in JSON as NAME_base64 instead of NAME, and are percent-encoded in
    URLs. Unknown fields and parameters are refused. GET /health and GET /openapi.yaml need no ticket.
security:
- {ticket: []}
paths:

  /v1/kv/{key}:
    parameters:
    - {$ref: '#/components/parameters/path_key'}
    - {$ref: '#/components/parameters/If-Match'}
    - {$ref: '#/components/parameters/If-None-Match'}
    get:
      operationId: getKey
      summary: Read a key
      description: The 404 for an absent key has a token too.
      parameters:
      - name: raw
        in: query
        description: Return only the bytes of the value.
        schema: {type: boolean}
      - {$ref: '#/components/parameters/etcd'}
      - {$ref: '#/components/parameters/snapshot'}
      responses:
        '200':
          description: Success.
          content:
            application/json: {schema: {$ref: '#/components/schemas/Entry'}}
            application/octet-stream: {schema: {type: string, format: binary}}
          headers: {ETag: {required: true, schema: {type: string}}}
        '304': {description: Not modified.}
        default: {$ref: '#/components/responses/Problem'}
    put:
      operationId: putKey
      summary: Set a key to the body
      parameters:
      - {$ref: '#/components/parameters/ttl_ms'}
      - {$ref: '#/components/parameters/expires_at'}
      - {$ref: '#/components/parameters/keep_ttl'}
      - {$ref: '#/components/parameters/lease'}
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: false
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Written'}}}
          headers: {ETag: {required: true, schema: {type: string}}}
        default: {$ref: '#/components/responses/Problem'}
    delete:
      operationId: deleteKey
      summary: Delete a key, if it exists
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Deleted'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/ttl/{key}:
    parameters:
    - {$ref: '#/components/parameters/path_key'}
    get:
      operationId: getKeyTtl
      summary: Read the time until a key expires
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Ttl'}}}
        default: {$ref: '#/components/responses/Problem'}
    put:
      operationId: expireKey
      summary: Change or remove the expiry of a key
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      - {$ref: '#/components/parameters/ttl_ms'}
      - {$ref: '#/components/parameters/expires_at'}
      - {$ref: '#/components/parameters/persist'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/range:
    get:
      operationId: getRange
      summary: Read a page of a range
      description: The token covers only this page.
      parameters:
      - {$ref: '#/components/parameters/prefix'}
      - {$ref: '#/components/parameters/from'}
      - {$ref: '#/components/parameters/to'}
      - {$ref: '#/components/parameters/limit'}
      - {$ref: '#/components/parameters/reverse'}
      - {$ref: '#/components/parameters/cursor'}
      - name: keys_only
        in: query
        description: Omit the values.
        schema: {type: boolean}
      - {$ref: '#/components/parameters/etcd'}
      - {$ref: '#/components/parameters/paged'}
      - {$ref: '#/components/parameters/snapshot'}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [entries, cursor, position, token]
                properties:
                  entries: {type: array, items: {$ref: '#/components/schemas/Entry'}}
                  cursor: {$ref: '#/components/schemas/Cursor'}
                  position:
                    type: [string, 'null']
                    description: The state that was read. Null only with paged=false.
                  event_id: {$ref: '#/components/schemas/EventId'}
                  more: {type: boolean, description: Only with paged=false. Whether more entries follow.}
                  token: {$ref: '#/components/schemas/Token'}
        default: {$ref: '#/components/responses/Problem'}
    delete:
      operationId: deleteRange
      summary: Delete a range atomically
      description: >-
        Needs a non-empty `prefix` or `from`. Deletes plain keys only, and is refused if the range names a layer's keys
        or covers another namespace's layers. If `prefix` equals the namespace, the whole namespace is cleared.
        Without an `Idempotency-Key`, one that is too large for one write is cleared in batches; repeat the request if it
        fails.
      parameters:
      - {$ref: '#/components/parameters/namespace'}
      - {$ref: '#/components/parameters/prefix'}
      - {$ref: '#/components/parameters/from'}
      - {$ref: '#/components/parameters/to'}
      - {$ref: '#/components/parameters/Idempotency-Key'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Deleted'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/count:
    get:
      operationId: countKeys
      summary: Count the keys in a range
      parameters:
      - {$ref: '#/components/parameters/prefix'}
      - {$ref: '#/components/parameters/from'}
      - {$ref: '#/components/parameters/to'}
      - {$ref: '#/components/parameters/etcd'}
      - {$ref: '#/components/parameters/snapshot'}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [count, token]
                properties: {count: {type: integer}, token: {$ref: '#/components/schemas/Token'}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/tree:
    get:
      operationId: listFolder
      summary: List up to 200 keys and subfolders, separated by slashes
      description: Not a snapshot. To continue, pass `next` as `from`.
      parameters:
      - {$ref: '#/components/parameters/prefix'}
      - {$ref: '#/components/parameters/from'}
      - {$ref: '#/components/parameters/etcd'}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items:
                    type: array
                    items:
                      type: object
                      required: [folder]
                      properties:
                        key: {type: string}
                        key_base64: {$ref: '#/components/schemas/Base64'}
                        folder: {type: boolean}
                  next: {type: string}
                  next_base64: {$ref: '#/components/schemas/Base64'}
        default: {$ref: '#/components/responses/Problem'}

  /v1/history:
    get:
      operationId: getHistory
      summary: Read the latest versions of a key, back to its creation or the last compaction
      parameters:
      - name: key
        in: query
        description: The key.
        schema: {type: string, minLength: 1}
        required: true
      - name: limit
        in: query
        description: The most versions.
        schema: {type: integer, minimum: 1, maximum: 20, default: 5}
      - {$ref: '#/components/parameters/etcd'}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [versions, remaining_ms]
                properties:
                  versions: {type: array, items: {$ref: '#/components/schemas/Entry'}}
                  remaining_ms: {type: [integer, 'null'], description: For a key with its own TTL.}
        default: {$ref: '#/components/responses/Problem'}

  /v1/watch:
    get:
      operationId: watch
      summary: Stream changes as server-sent events
      description: The schema WatchMessage describes each event. A `problem` event ends the stream.
      parameters:
      - name: key
        in: query
        description: A single key.
        schema: {type: string}
      - {$ref: '#/components/parameters/prefix'}
      - {$ref: '#/components/parameters/from'}
      - {$ref: '#/components/parameters/to'}
      - name: after
        in: query
        description: Start after this position, or this event's id.
        schema: {type: string}
      - name: previous
        in: query
        description: Include the previous entries.
        schema: {type: boolean}
      - {$ref: '#/components/parameters/etcd'}
      - name: Last-Event-ID
        in: header
        description: Overrides `after`.
        schema: {type: string}
      responses:
        '200':
          description: Success.
          content: {text/event-stream: {schema: {type: string}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/watch/tables/{name}:
    get:
      operationId: watchTable
      summary: Stream the changes of a table as server-sent events
      description: The data of a `change` event is a FeedChanges. With `snapshot`, the stream starts after that state.
      parameters:
      - {$ref: '#/components/parameters/path_name'}
      - {$ref: '#/components/parameters/namespace'}
      - {$ref: '#/components/parameters/after'}
      - {$ref: '#/components/parameters/snapshot'}
      - {$ref: '#/components/parameters/initial'}
      - {$ref: '#/components/parameters/previous'}
      - {$ref: '#/components/parameters/batch'}
      - {$ref: '#/components/parameters/lag'}
      - {$ref: '#/components/parameters/Last-Event-ID'}
      responses:
        '200':
          description: Success.
          content:
            text/event-stream: {schema: {type: string}}
            application/json: {schema: {type: object, required: [lag], properties: {lag: {type: integer}}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/watch/collections/{name}:
    get:
      operationId: watchCollection
      summary: Stream the changes of a collection as server-sent events
      description: The data of a `change` event is a FeedChanges. With `snapshot`, the stream starts after that state.
      parameters:
      - {$ref: '#/components/parameters/path_name'}
      - {$ref: '#/components/parameters/namespace'}
      - {$ref: '#/components/parameters/after'}
      - {$ref: '#/components/parameters/snapshot'}
      - {$ref: '#/components/parameters/initial'}
      - {$ref: '#/components/parameters/previous'}
      - {$ref: '#/components/parameters/batch'}
      - {$ref: '#/components/parameters/lag'}
      - {$ref: '#/components/parameters/Last-Event-ID'}
      responses:
        '200':
          description: Success.
          content:
            text/event-stream: {schema: {type: string}}
            application/json: {schema: {type: object, required: [lag], properties: {lag: {type: integer}}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/snapshot:
    post:
      operationId: takeSnapshot
      summary: Take a snapshot of everything that the ticket may read
      description: It needs only read rights, holds no resources, and lasts as long as the nodes keep history.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [snapshot, position]
                properties:
                  snapshot: {type: string, description: Pass it to reads as `snapshot`.}
                  position: {type: string, description: The state of the snapshot.}
                  event_id: {$ref: '#/components/schemas/EventId'}
        default: {$ref: '#/components/responses/Problem'}

  /v1/read:
    post:
      operationId: readKeys
      summary: Read several keys at one state
      parameters:
      - {$ref: '#/components/parameters/snapshot'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [keys]
              properties:
                keys:
                  type: array
                  items:
                    oneOf:
                    - {type: string, minLength: 1}
                    - {$ref: '#/components/schemas/Key'}
                  minItems: 1
                  maxItems: 10000
              additionalProperties: false
            example: {keys: [greeting, other]}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [entries, token]
                properties:
                  entries:
                    type: array
                    items: {oneOf: [{$ref: '#/components/schemas/Entry'}, {type: 'null'}]}
                  token: {type: string, description: Records the read for /v1/commit.}
        default: {$ref: '#/components/responses/Problem'}

  /v1/commit:
    post:
      operationId: commit
      summary: Write atomically if nothing that was read has changed
      description: After a 409, read again. Without writes, it only validates the reads. `get` and `scan` are not
        allowed.
      parameters:
      - {$ref: '#/components/parameters/namespace'}
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [tokens]
              properties:
                tokens: {type: array, items: {type: string}}
                writes:
                  type: array
                  items: {oneOf: [{$ref: '#/components/schemas/Operation'}, {$ref: '#/components/schemas/LayerWrite'}]}
              additionalProperties: false
            example: {tokens: [], writes: [{put: {key: greeting, value: hello}}]}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Committed'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/txn:
    post:
      operationId: runTransaction
      summary: Compare, then run one of two lists of operations
      description: 'A failed comparison is not an error: `succeeded` is false.'
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                compare: {type: array, items: {$ref: '#/components/schemas/Compare'}}
                then: {type: array, items: {$ref: '#/components/schemas/Operation'}}
                else: {type: array, items: {$ref: '#/components/schemas/Operation'}}
              additionalProperties: false
            example: {then: [{add: {key: visits, number: 1}}, {get: {key: visits}}]}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [succeeded, revision, results]
                properties:
                  succeeded: {type: boolean}
                  revision: {$ref: '#/components/schemas/Revision'}
                  results: {type: array, items: {$ref: '#/components/schemas/Result'}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/leases:
    post:
      operationId: grantLease
      summary: Grant a lease
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [ttl_ms]
              properties: {ttl_ms: {type: integer, minimum: 1000, maximum: 315360000000}}
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Lease'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/leases/{lease}:
    parameters:
    - {$ref: '#/components/parameters/path_lease'}
    get:
      operationId: getLease
      summary: Read the time that a lease has left
      parameters:
      - name: keys
        in: query
        description: List its keys.
        schema: {type: boolean}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Lease'}}}
        default: {$ref: '#/components/responses/Problem'}
    delete:
      operationId: revokeLease
      summary: Revoke a lease, which deletes its keys or releases its lock
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Deleted'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/leases/{lease}/keep-alive:
    parameters:
    - {$ref: '#/components/parameters/path_lease'}
    post:
      operationId: renewLease
      summary: Renew a lease
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Lease'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/locks:
    parameters:
    - {$ref: '#/components/parameters/namespace'}
    get:
      operationId: listLocks
      summary: List the holders and waiters of locks and elections
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [contenders]
                properties:
                  contenders: {type: array, items: {$ref: '#/components/schemas/Contender'}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/locks/{name}:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    get:
      operationId: getLock
      summary: Read the holder of a lock
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [holder]
                properties:
                  holder: {oneOf: [{$ref: '#/components/schemas/Contender'}, {type: 'null'}]}
        default: {$ref: '#/components/responses/Problem'}
    post:
      operationId: acquireLock
      summary: Acquire a lock
      description: Renew the lease to keep the lock, and revoke it to release the lock.
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                ttl_ms: {type: integer, minimum: 1000, maximum: 315360000000, default: 10000}
                wait_ms: {type: integer, minimum: 0, maximum: 30000, default: 0}
                identity: {type: string}
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [fencing_token, lease, ttl_ms]
                properties:
                  fencing_token: {$ref: '#/components/schemas/Int64'}
                  lease: {$ref: '#/components/schemas/Int64'}
                  ttl_ms: {type: integer}
        default: {$ref: '#/components/responses/Problem'}

  /v1/queues:
    parameters:
    - {$ref: '#/components/parameters/namespace'}
    get:
      operationId: listQueues
      summary: List the queues that have messages
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [queues]
                properties:
                  queues:
                    type: array
                    items:
                      type: object
                      required: [ready, delayed, in_flight, dead]
                      properties:
                        name: {type: string}
                        name_base64: {$ref: '#/components/schemas/Base64'}
                        ready: {type: integer}
                        delayed: {type: integer}
                        in_flight: {type: integer}
                        dead: {type: integer}
        default: {$ref: '#/components/responses/Problem'}

  /v1/queues/{name}:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    get:
      operationId: peekQueue
      summary: Read the oldest messages without delivering them
      parameters:
      - name: limit
        in: query
        description: The most messages.
        schema: {type: integer, minimum: 1, maximum: 50, default: 10}
      - name: dead
        in: query
        description: Read the dead letters.
        schema: {type: boolean}
      - name: from
        in: query
        description: The first id of the dead letters to read.
        schema: {type: integer, minimum: 0}
      - name: delayed
        in: query
        description: Read the messages that wait for a delay or backoff.
        schema: {type: boolean}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [messages]
                properties:
                  messages: {type: array, items: {$ref: '#/components/schemas/Message'}}
        default: {$ref: '#/components/responses/Problem'}
    post:
      operationId: sendMessage
      summary: Send the body as a message
      parameters:
      - name: delay_ms
        in: query
        description: Deliver it no sooner than after this time.
        schema: {type: integer, minimum: 0, maximum: 315360000000}
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: false
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [id]
                properties:
                  id: {$ref: '#/components/schemas/MessageId'}
                  reference: {type: string, description: 'Identifies a delayed message, for /cancel.'}
        default: {$ref: '#/components/responses/Problem'}
    delete:
      operationId: deleteQueue
      summary: Delete a queue with all its messages
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      responses:
        '200': {$ref: '#/components/responses/DeletedCount'}
        default: {$ref: '#/components/responses/Problem'}

  /v1/queues/{name}/receive:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: receiveMessage
      summary: Receive a message
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                wait_ms: {type: integer, minimum: 0, maximum: 30000, default: 0}
                visibility_ms: {type: integer, minimum: 1000, maximum: 315360000000}
                attempts_max: {type: integer, minimum: 1, maximum: 4294967295}
                backoff_ms:
                  type: integer
                  minimum: 0
                  maximum: 315360000000
                  description: The delay after the message is first given back. It doubles with each attempt.
                backoff_max_ms:
                  type: integer
                  minimum: 0
                  maximum: 315360000000
                  description: The longest backoff; an hour by default.
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [message]
                properties:
                  message: {oneOf: [{$ref: '#/components/schemas/Message'}, {type: 'null'}]}
        default: {$ref: '#/components/responses/Problem'}

  /v1/queues/{name}/ack:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: ackMessage
      summary: Remove a received message
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [receipt]
              properties: {receipt: {type: string}}
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/queues/{name}/extend:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: extendMessage
      summary: Reset a message's visibility timeout; 0 gives it back
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [receipt, visibility_ms]
              properties:
                receipt: {type: string}
                visibility_ms: {type: integer, minimum: 0, maximum: 315360000000}
                delay_ms:
                  type: integer
                  minimum: 0
                  maximum: 315360000000
                  description: Replaces the backoff. Only if visibility_ms is 0.
                reason:
                  type: string
                  description: Why it failed, which a dead letter keeps. Only if visibility_ms is 0.
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/queues/{name}/retry:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: retryMessage
      summary: Put a dead letter back into the queue
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [id]
              properties: {id: {$ref: '#/components/schemas/Integer'}}
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/queues/{name}/discard:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: discardMessage
      summary: Delete a dead letter
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [id]
              properties: {id: {$ref: '#/components/schemas/Integer'}}
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/queues/{name}/cancel:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: cancelMessage
      summary: Delete a waiting message
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [reference]
              properties: {reference: {type: string, description: Its id or reference.}}
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/queues/{name}/purge:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: purgeQueue
      summary: Delete the waiting and delayed messages
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      - name: dead
        in: query
        description: Delete the dead letters instead.
        schema: {type: boolean}
      responses:
        '200': {$ref: '#/components/responses/DeletedCount'}
        default: {$ref: '#/components/responses/Problem'}

  /v1/tables:
    parameters:
    - {$ref: '#/components/parameters/namespace'}
    get:
      operationId: listTables
      summary: List the tables that have entries
      parameters:
      - {$ref: '#/components/parameters/snapshot'}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [tables]
                properties: {tables: {type: array, items: {type: string}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/tables/{name}:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    - {$ref: '#/components/parameters/key_type'}
    get:
      operationId: getRows
      summary: Read a page of a table
      parameters:
      - {$ref: '#/components/parameters/from'}
      - {$ref: '#/components/parameters/to'}
      - {$ref: '#/components/parameters/limit'}
      - {$ref: '#/components/parameters/reverse'}
      - {$ref: '#/components/parameters/cursor'}
      - {$ref: '#/components/parameters/paged'}
      - {$ref: '#/components/parameters/snapshot'}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [entries, cursor, position, token]
                properties:
                  entries: {type: array, items: {$ref: '#/components/schemas/Row'}}
                  cursor: {$ref: '#/components/schemas/Cursor'}
                  position:
                    type: [string, 'null']
                    description: The state that was read. Null only with paged=false.
                  event_id: {$ref: '#/components/schemas/EventId'}
                  more: {type: boolean, description: Only with paged=false. Whether more entries follow.}
                  token: {$ref: '#/components/schemas/Token'}
        default: {$ref: '#/components/responses/Problem'}

  /v1/tables/{name}/{key}:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/path_key'}
    - {$ref: '#/components/parameters/namespace'}
    - {$ref: '#/components/parameters/key_type'}
    - {$ref: '#/components/parameters/If-Match'}
    - {$ref: '#/components/parameters/If-None-Match'}
    get:
      operationId: getRow
      summary: Read an entry
      description: The 404 for an absent entry has a token and the stored key.
      parameters:
      - {$ref: '#/components/parameters/snapshot'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Row'}}}
          headers: {ETag: {required: true, schema: {type: string}}}
        '304': {description: Not modified.}
        default: {$ref: '#/components/responses/Problem'}
    put:
      operationId: putRow
      summary: Set an entry
      parameters:
      - {$ref: '#/components/parameters/ttl_ms'}
      - {$ref: '#/components/parameters/expires_at'}
      - {$ref: '#/components/parameters/keep_ttl'}
      - {$ref: '#/components/parameters/lease'}
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody: {required: true, content: {application/json: {schema: {}}}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Written'}}}
          headers: {ETag: {required: true, schema: {type: string}}}
        default: {$ref: '#/components/responses/Problem'}
    delete:
      operationId: deleteRow
      summary: Delete an entry, if it exists
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Deleted'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/tables/{name}/{key}/ttl:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/path_key'}
    - {$ref: '#/components/parameters/namespace'}
    - {$ref: '#/components/parameters/key_type'}
    get:
      operationId: getRowTtl
      summary: Read the time until an entry expires
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Ttl'}}}
        default: {$ref: '#/components/responses/Problem'}
    put:
      operationId: expireRow
      summary: Change or remove the expiry of an entry
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      - {$ref: '#/components/parameters/ttl_ms'}
      - {$ref: '#/components/parameters/expires_at'}
      - {$ref: '#/components/parameters/persist'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/collections:
    parameters:
    - {$ref: '#/components/parameters/namespace'}
    get:
      operationId: listCollections
      summary: List the document collections
      parameters:
      - {$ref: '#/components/parameters/snapshot'}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [collections]
                properties: {collections: {type: array, items: {type: string}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/collections/{name}:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    get:
      operationId: getCollection
      summary: Read a collection's definition
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [placement, indexes, schema]
                properties:
                  placement: {type: string}
                  indexes: {type: array, items: {$ref: '#/components/schemas/Index'}}
                  schema: {}
                  kinds: {$ref: '#/components/schemas/Kinds'}
        default: {$ref: '#/components/responses/Problem'}
    put:
      operationId: createCollection
      summary: Create a collection
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                schema: {description: A JSON Schema.}
                kinds: {$ref: '#/components/schemas/Kinds'}
                indexes: {type: array, items: {$ref: '#/components/schemas/Index'}}
                placement:
                  type: string
                  pattern: '^(global|local(:[0-9]+)?)$'
                  description: '`local`, the default, uses one shard, `local:N` up to N, and `global` all of them.'
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}
    delete:
      operationId: dropCollection
      summary: Drop a collection with its documents
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/collections/{name}/kinds:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    patch:
      operationId: setKinds
      summary: Declare or forget the kinds of fields, and rebuild the indexes on them
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/Kinds'}}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, required: [kinds], properties: {kinds: {$ref: '#/components/schemas/Kinds'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/collections/{name}/find:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: findDocuments
      summary: Read a page of the documents that match a filter
      parameters:
      - {$ref: '#/components/parameters/snapshot'}
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                filter: {type: string}
                params: {$ref: '#/components/schemas/FilterParams'}
                index: {type: string, description: 'Use this index, or fail with 400 if it cannot serve the query.'}
                order_by:
                  type: array
                  items: {type: string}
                  description: Fields. Both `total:desc` and `-total` sort in descending order.
                limit: {type: integer, minimum: 1, maximum: 100, default: 100}
                cursor: {$ref: '#/components/schemas/Cursor'}
                live:
                  type: boolean
                  description: Return a cursor that does not expire. Its pages show the current state.
              additionalProperties: false
            example: {filter: total > 10}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [documents, cursor]
                properties:
                  documents: {type: array, items: {$ref: '#/components/schemas/Document'}}
                  cursor: {$ref: '#/components/schemas/Cursor'}
        default: {$ref: '#/components/responses/Problem'}

  /v1/collections/{name}/explain:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: explainQuery
      summary: Show the plan of a query
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                filter: {type: string}
                params: {$ref: '#/components/schemas/FilterParams'}
                index: {type: string, description: 'Use this index, or fail with 400 if it cannot serve the query.'}
                order_by:
                  type: array
                  items: {type: string}
                  description: Fields. Both `total:desc` and `-total` sort in descending order.
                limit: {type: integer, minimum: 1, maximum: 100, default: 100}
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [text, access, documents, cost, alternatives, unused]
                properties:
                  text: {type: string}
                  access: {$ref: '#/components/schemas/JsonObject'}
                  documents: {type: number}
                  cost: {type: number}
                  alternatives: {type: array, items: {$ref: '#/components/schemas/JsonObject'}}
                  unused: {type: array, items: {$ref: '#/components/schemas/JsonObject'}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/collections/{name}/update:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: updateDocuments
      summary: Patch all documents that match
      description: It runs in short transactions. After an error, `changed` and `stopped_at` tell how far it came.
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [patch]
              properties:
                filter: {type: string}
                params: {$ref: '#/components/schemas/FilterParams'}
                all: {type: boolean, description: Must be true if there is no filter.}
                name: {type: string, description: A request with the same name continues where this one stops.}
                patch: {$ref: '#/components/schemas/Patch'}
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [matched, changed]
                properties: {matched: {type: integer}, changed: {type: integer}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/collections/{name}/delete:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: deleteDocuments
      summary: Delete all documents that match
      description: It runs in short transactions. After an error, `changed` and `stopped_at` tell how far it came.
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                filter: {type: string}
                params: {$ref: '#/components/schemas/FilterParams'}
                all: {type: boolean, description: Must be true if there is no filter.}
                name: {type: string, description: A request with the same name continues where this one stops.}
              additionalProperties: false
      responses:
        '200': {$ref: '#/components/responses/DeletedCount'}
        default: {$ref: '#/components/responses/Problem'}

  /v1/collections/{name}/documents:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: insertDocument
      summary: Insert a new document
      parameters:
      - name: id
        in: query
        description: Its id, which must be unused. By default, one is generated.
        schema: {type: string}
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Stored'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/collections/{name}/documents/{id}:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/path_id'}
    - {$ref: '#/components/parameters/namespace'}
    get:
      operationId: getDocument
      summary: Read a document
      description: The 404 for an absent document has a token too.
      parameters:
      - {$ref: '#/components/parameters/snapshot'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Document'}}}
        default: {$ref: '#/components/responses/Problem'}
    put:
      operationId: putDocument
      summary: Create or replace a document
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Stored'}}}
        default: {$ref: '#/components/responses/Problem'}
    patch:
      operationId: patchDocument
      summary: Apply a merge patch (an object) or a JSON Patch (an array)
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/Patch'}}
          application/merge-patch+json: {schema: {$ref: '#/components/schemas/JsonObject'}}
          application/json-patch+json: {schema: {type: array, items: {$ref: '#/components/schemas/JsonObject'}}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Document'}}}
        default: {$ref: '#/components/responses/Problem'}
    delete:
      operationId: deleteDocument
      summary: Delete a document, if it exists
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Deleted'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/timeseries:
    parameters:
    - {$ref: '#/components/parameters/namespace'}
    get:
      operationId: listTimeSeries
      summary: List the time series collections
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [collections]
                properties: {collections: {type: array, items: {type: string}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/timeseries/{name}:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    get:
      operationId: listSeries
      summary: List a collection's series
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [series]
                properties: {series: {type: array, items: {$ref: '#/components/schemas/Series'}}}
        default: {$ref: '#/components/responses/Problem'}
    put:
      operationId: createTimeSeries
      summary: Create a collection
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                retain: {type: string, description: 'The age at which points expire, such as 30d.'}
                rollups:
                  type: array
                  items: {type: string}
                  description: Widths with an optional retention, such as 5m=90d or 1h.
                percentiles: {type: boolean, default: true}
                bucket: {type: string, default: 1d, description: The span of points that is deleted at once.}
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}
    delete:
      operationId: dropTimeSeries
      summary: Drop a collection with its points
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/JsonObject'}}}
        default: {$ref: '#/components/responses/Problem'}
    post:
      operationId: ingestPoints
      summary: Store points
      description: Not atomic across series. Points with a time can safely be sent again.
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                points: {type: array, items: {$ref: '#/components/schemas/Point'}}
              additionalProperties: false
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [points, too_old]
                properties: {points: {type: integer}, too_old: {type: integer}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/timeseries/{name}/drop:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: dropSeries
      summary: Drop series with their points
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [metric]
              properties:
                metric: {type: string}
                where: {type: array, items: {type: string}}
              additionalProperties: false
            example: {metric: other}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [dropped]
                properties: {dropped: {type: integer}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/timeseries/{name}/latest:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: latestPoints
      summary: Read the latest point of each series
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [metric]
              properties:
                metric: {type: string}
                where: {type: array, items: {type: string}}
              additionalProperties: false
            example: {metric: total}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [series]
                properties: {series: {type: array, items: {$ref: '#/components/schemas/Series'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/timeseries/{name}/retention:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    put:
      operationId: setRetention
      summary: Change how long points and roll-ups are kept
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [retain]
              properties:
                retain: {type: string, description: 'Such as 30d, or forever.'}
                rollups:
                  type: array
                  items: {type: string}
                  description: Widths of roll-ups with their new retention, such as 1h=365d.
              additionalProperties: false
            example: {retain: 30d}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/JsonObject'
        default: {$ref: '#/components/responses/Problem'}

  /v1/timeseries/{name}/expire:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: expirePoints
      summary: Delete the points that are past their retention
      description: Writes do this step by step. It is safe to repeat, and finishes an interrupted run.
      parameters:
      - {$ref: '#/components/parameters/Idempotency-Key'}
      responses:
        '200':
          description: The numbers of series that had expired data, and of deleted keys.
          content:
            application/json:
              schema:
                type: object
                required: [series, keys]
                properties: {series: {type: integer}, keys: {type: integer}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/timeseries/{name}/query:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: queryTimeSeries
      summary: Aggregate points in windows
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [metric]
              properties:
                metric: {type: string}
                where:
                  type: array
                  items: {type: string}
                  description: Conditions on tags, such as host=a,b or host!=a.
                from_ns:
                  $ref: '#/components/schemas/Integer'
                  description: By default, the oldest point that is retained.
                to_ns:
                  $ref: '#/components/schemas/Integer'
                  description: Exclusive. By default, there is no end.
                window: {type: string, description: Such as 5m or 1mo.}
                zone: {type: string, description: 'The time zone of the windows, such as Europe/Berlin.'}
                fill:
                  type: [string, number]
                  description: The values of empty windows. A number, or the string null, previous or linear.
                aggregate:
                  type: array
                  items: {type: string}
                  description: count, sum, avg (the default), min, max, first, last, rate, increase, or one like p99.
                by: {type: array, items: {type: string}}
                by_series: {type: boolean}
              additionalProperties: false
            example: {metric: total, window: 1m}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [groups]
                properties:
                  groups:
                    type: array
                    items:
                      type: object
                      required: [tags, series, windows]
                      properties:
                        tags: {type: object, additionalProperties: {type: string}}
                        series: {type: integer}
                        windows:
                          type: array
                          items:
                            type: object
                            required: [time_ns]
                            properties: {time_ns: {$ref: '#/components/schemas/Int64'}}
                            additionalProperties: {type: [number, string, 'null']}
                            description: Has a field for each aggregate.
        default: {$ref: '#/components/responses/Problem'}

  /v1/timeseries/{name}/read:
    parameters:
    - {$ref: '#/components/parameters/path_name'}
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: readPoints
      summary: Read a page of raw points, by series and then by time
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [metric]
              properties:
                metric: {type: string}
                where:
                  type: array
                  items: {type: string}
                  description: Conditions on tags, such as host=a,b or host!=a.
                from_ns:
                  $ref: '#/components/schemas/Integer'
                  description: By default, the oldest point that is retained.
                to_ns:
                  $ref: '#/components/schemas/Integer'
                  description: Exclusive. By default, there is no end.
                limit: {type: integer, minimum: 1, maximum: 10000, default: 1000}
                cursor: {$ref: '#/components/schemas/Cursor'}
              additionalProperties: false
            example: {metric: total}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [series, cursor]
                properties:
                  series: {type: array, items: {$ref: '#/components/schemas/Series'}}
                  cursor: {$ref: '#/components/schemas/Cursor'}
        default: {$ref: '#/components/responses/Problem'}

  /v1/sql:
    parameters:
    - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: querySql
      summary: Run a read-only SQL query
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [query]
              properties:
                query: {type: string}
                limit: {type: integer, minimum: 1, maximum: 10000, default: 1000}
                timeout_ms: {type: integer, minimum: 1, maximum: 30000, default: 5000}
                params:
                  description: A list of values for `?`, or an object of values for `:name`.
                  oneOf:
                  - {type: array, maxItems: 10000, items: {$ref: '#/components/schemas/SqlParameter'}}
                  - {type: object, additionalProperties: {$ref: '#/components/schemas/SqlParameter'}}
                paged: {type: boolean, description: Return a cursor for the rows after `limit`.}
                cursor: {$ref: '#/components/schemas/Cursor'}
              additionalProperties: false
            example: {query: SELECT count(*) AS keys FROM kv}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [revision, columns, rows, truncated]
                properties:
                  revision: {$ref: '#/components/schemas/Revision'}
                  columns: {type: array, items: {type: string}}
                  rows: {type: array, items: {$ref: '#/components/schemas/SqlRow'}}
                  truncated: {type: boolean}
                  warnings: {type: array, items: {type: string}}
                  cursor: {$ref: '#/components/schemas/Cursor'}
        default: {$ref: '#/components/responses/Problem'}

  /v1/ticket:
    get:
      operationId: getTicket
      summary: Describe the caller's access
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [cluster_id, rights, scoped, etcd]
                properties:
                  cluster_id: {type: string}
                  rights: {type: string, enum: [read, write, admin]}
                  expires_ms: {type: [integer, 'null']}
                  scoped: {type: boolean}
                  etcd: {type: boolean, description: Whether it can read an etcd keyspace.}
                  namespace: {type: string}
                  namespace_base64: {$ref: '#/components/schemas/Base64'}
        default: {$ref: '#/components/responses/Problem'}

  /v1/cluster:
    get:
      operationId: getStatus
      summary: Read the cluster's status
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Status'}}}
        default: {$ref: '#/components/responses/Problem'}

  /v1/cluster/doctor:
    get:
      operationId: getFindings
      summary: Examine the cluster for a second
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, findings]
                properties:
                  status: {type: string, enum: [ok, warning, critical]}
                  findings:
                    type: array
                    items:
                      type: object
                      required: [severity, check, problem, action]
                      properties:
                        severity: {type: string, enum: [note, warning, critical]}
                        check: {type: string}
                        problem: {type: string}
                        action: {type: string}
        default: {$ref: '#/components/responses/Problem'}

  /v1/cluster/load:
    get:
      operationId: getLoad
      summary: Measure the load for a second
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [nodes, requests_per_s, p50_ms, p99_ms, conflicts_per_minute]
                properties:
                  nodes: {type: integer, description: The nodes that reported.}
                  requests_per_s: {type: number}
                  p50_ms: {type: [number, 'null']}
                  p99_ms: {type: [number, 'null']}
                  conflicts_per_minute: {type: [integer, 'null'], description: On the 20 most contended keys.}
        default: {$ref: '#/components/responses/Problem'}

components:
  securitySchemes: {ticket: {type: http, scheme: bearer, bearerFormat: Aspen ticket}}
  responses:
    DeletedCount:
      description: Success.
      content: {application/json: {schema: {type: object, required: [deleted], properties: {deleted: {type: integer}}}}}
    Problem:
      description: The request failed.
      content:
        application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}
  parameters:
    namespace:
      name: namespace
      in: query
      description: The prefix of the layer's keys. The default is the server's.
      schema: {type: string}
    etcd:
      name: etcd
      in: query
      description: Read the etcd keyspace.
      schema: {type: boolean}
    prefix:
      name: prefix
      in: query
      description: Only keys with this prefix.
      schema: {type: string}
    from:
      name: from
      in: query
      description: The first key, inclusive.
      schema: {type: string}
    to:
      name: to
      in: query
      description: The end of the range, exclusive.
      schema: {type: string}
    limit:
      name: limit
      in: query
      description: The most entries in a page.
      schema: {type: integer, minimum: 1, maximum: 10000, default: 1000}
    reverse:
      name: reverse
      in: query
      description: Descending order.
      schema: {type: boolean}
    cursor:
      name: cursor
      in: query
      description: From the previous page. Repeat the range, the order and the snapshot.
      schema: {type: string}
    paged:
      name: paged
      in: query
      description: If false, return one page with no cursor, position or token, and lock no keys beyond it.
      schema: {type: boolean, default: true}
    snapshot:
      name: snapshot
      in: query
      description: Read this state, which /v1/snapshot returned for the same ticket. Fails with 410 once it has expired.
      schema: {type: string}
    ttl_ms:
      name: ttl_ms
      in: query
      description: Delete the key after this time.
      schema: {type: integer, minimum: 1000, maximum: 315360000000}
    expires_at:
      name: expires_at
      in: query
      description: Delete the key at this time.
      schema: {type: string, format: date-time}
    keep_ttl:
      name: keep_ttl
      in: query
      description: Keep the key's expiry or lease.
      schema: {type: boolean}
    persist:
      name: persist
      in: query
      description: Make the key permanent.
      schema: {type: boolean}
    after:
      name: after
      in: query
      description: Resume after the event with this id.
      schema: {type: string}
    initial:
      name: initial
      in: query
      description: Unless the stream resumes, first deliver all that exists, however long that takes.
      schema: {type: boolean}
    previous:
      name: previous
      in: query
      description: Include the previous value or document in each change.
      schema: {type: boolean}
    batch:
      name: batch
      in: query
      description: Put the transactions that are waiting into one event, up to 256 changes or 512 KiB.
      schema: {type: boolean}
    lag:
      name: lag
      in: query
      description: Instead of streaming, count the changes that follow `after`, up to 100,000.
      schema: {type: boolean}
    Last-Event-ID:
      name: Last-Event-ID
      in: header
      description: Overrides `after` and `snapshot`.
      schema: {type: string}
    lease:
      name: lease
      in: query
      description: Delete the key when this lease ends.
      schema: {$ref: '#/components/schemas/Int64'}
    key_type:
      name: key_type
      in: query
      description: 'The type of the table''s keys: string by default, json for a TableKey, stored for the
        `stored_key_base64` of a read.'
      schema: {type: string, enum: [string, json, bytes, uuid, stored]}
    Idempotency-Key:
      name: Idempotency-Key
      in: header
      description: For 10 minutes, the same request with this key and ticket gets the first response and is not applied
        again, and any other request gets 422. A replay has null in place of `results` or `document` if they exceed
        256 KiB, or if a server failed before it recorded the results of /v1/txn.
      schema: {type: string, minLength: 1, maxLength: 255}
    If-Match:
      name: If-Match
      in: header
      description: Fail with 412 unless the key has this ETag, or exists (*).
      schema: {type: string, pattern: '^(\*|(W/)?"[1-9][0-9]*")$'}
    If-None-Match:
      name: If-None-Match
      in: header
      description: Return 412, or 304 for a read, if the key has this ETag, or exists (*).
      schema: {type: string, pattern: '^(\*|(W/)?"[1-9][0-9]*")$'}
    path_key:
      name: key
      in: path
      description: The key, percent-encoded.
      schema: {type: string, minLength: 1}
      required: true
      example: greeting
    path_name:
      name: name
      in: path
      description: The name, percent-encoded.
      schema: {type: string, minLength: 1}
      required: true
      example: orders
    path_id:
      name: id
      in: path
      description: The document's id.
      schema: {type: string, minLength: 1}
      required: true
      example: first
    path_lease:
      name: lease
      in: path
      description: The lease's id.
      schema: {$ref: '#/components/schemas/Int64'}
      required: true
      example: '7'
  schemas:
    Int64:
      type: string
      description: A 64-bit integer in decimal.
      pattern: ^-?[0-9]+$
    Integer:
      oneOf:
      - {$ref: '#/components/schemas/Int64'}
      - {type: integer}
      description: An integer, or its digits. Use digits beyond 2^53.
    Revision:
      type: [string, 'null']
      description: A shard's revision. Null if the request involved several shards or wrote nothing.
      pattern: ^[0-9]+$
    Base64: {type: string, contentEncoding: base64}
    Token:
      type: [string, 'null']
      description: Records a read for /v1/commit. Null in the etcd keyspace, and with paged=false.
    EventId:
      type: string
      description: The position and its cluster. Pass it to /v1/watch as `after`. Absent with paged=false.
    SqlParameter:
      description: A boolean is 0 or 1, and a list is its JSON text.
      oneOf:
      - {type: [string, number, boolean, 'null']}
      - {type: array, items: {}}
      - type: object
        required: [base64]
        properties: {base64: {$ref: '#/components/schemas/Base64'}}
        additionalProperties: false
      - type: object
        required: [integer]
        properties: {integer: {type: [string, integer]}}
        additionalProperties: false
    SqlRow:
      description: A value for each column. Bytes that are not UTF-8 are in `COLUMN_base64`.
      type: object
      additionalProperties: {type: [string, number, 'null']}
    Cursor:
      type: [string, 'null']
      description: Continues with the next page, at the same state. Null on the last page.
    Problem:
      type: object
      required: [title, status, code, detail, may_have_applied]
      properties:
        title: {type: string}
        status: {type: integer}
        code:
          type: string
          enum: [invalid, unauthorized, denied, not_found, no_route, method_not_allowed, too_slow, conflict, token_expired,
            exists, locked, compacted, precondition_failed, too_large, key_reused, overloaded, internal, unavailable,
            outcome_unknown]
        detail: {type: string}
        may_have_applied: {type: boolean, description: True exactly if the status is 504.}
        changed: {type: integer, description: The documents that a bulk change has changed before it stopped.}
        stopped_at: {type: [string, 'null'], description: The document at which a bulk change has stopped.}
        write: {type: integer, description: The index of the commit's write that failed.}
        token: {$ref: '#/components/schemas/Token'}
        key: {type: string}
        key_base64: {$ref: '#/components/schemas/Base64'}
        stored_key_base64: {$ref: '#/components/schemas/Base64'}
    Key:
      type: object
      properties:
        key: {type: string}
        key_base64: {$ref: '#/components/schemas/Base64'}
      additionalProperties: false
    Entry:
      type: object
      required: [version, create_revision, mod_revision]
      properties:
        key: {type: string}
        key_base64: {$ref: '#/components/schemas/Base64'}
        value: {type: string}
        value_base64: {$ref: '#/components/schemas/Base64'}
        number:
          $ref: '#/components/schemas/Int64'
          description: The value, if it is a binary counter.
        version: {$ref: '#/components/schemas/Int64'}
        create_revision: {$ref: '#/components/schemas/Revision'}
        mod_revision: {$ref: '#/components/schemas/Revision'}
        lease: {$ref: '#/components/schemas/Int64'}
        token: {$ref: '#/components/schemas/Token'}
    Written:
      type: object
      required: [revision]
      properties: {revision: {$ref: '#/components/schemas/Revision'}}
    Deleted:
      type: object
      required: [deleted]
      properties:
        deleted: {type: integer}
        revision: {$ref: '#/components/schemas/Revision'}
    Compare:
      type: object
      properties:
        key: {type: string}
        key_base64: {$ref: '#/components/schemas/Base64'}
        target:
          type: string
          enum: [value, version, create_revision, mod_revision, lease]
        op: {type: string, enum: ['=', ==, '!=', <, '>']}
        value: {type: [string, integer, 'null']}
        value_base64: {$ref: '#/components/schemas/Base64'}
      additionalProperties: false
    Operation:
      type: object
      properties:
        put:
          type: object
          properties:
            key: {type: string}
            key_base64: {$ref: '#/components/schemas/Base64'}
            value: {type: string}
            value_base64: {$ref: '#/components/schemas/Base64'}
            lease: {$ref: '#/components/schemas/Integer'}
            ttl_ms: {type: integer, minimum: 1000, maximum: 315360000000}
            expires_at: {type: string, format: date-time}
          additionalProperties: false
        delete: {$ref: '#/components/schemas/Key'}
        delete_range:
          type: object
          properties:
            prefix: {type: string}
            prefix_base64: {$ref: '#/components/schemas/Base64'}
            from: {type: string}
            from_base64: {$ref: '#/components/schemas/Base64'}
            to: {type: string}
            to_base64: {$ref: '#/components/schemas/Base64'}
          additionalProperties: false
        get: {$ref: '#/components/schemas/Key'}
        scan:
          type: object
          properties:
            prefix: {type: string}
            prefix_base64: {$ref: '#/components/schemas/Base64'}
            from: {type: string}
            from_base64: {$ref: '#/components/schemas/Base64'}
            to: {type: string}
            to_base64: {$ref: '#/components/schemas/Base64'}
            limit: {type: integer, minimum: 1, maximum: 10000, description: 1000 by default.}
          additionalProperties: false
        add: {$ref: '#/components/schemas/NumberOperand'}
        max: {$ref: '#/components/schemas/NumberOperand'}
        min: {$ref: '#/components/schemas/NumberOperand'}
        bit_and: {$ref: '#/components/schemas/BytesOperand'}
        bit_or: {$ref: '#/components/schemas/BytesOperand'}
        bit_xor: {$ref: '#/components/schemas/BytesOperand'}
        byte_max: {$ref: '#/components/schemas/BytesOperand'}
        byte_min: {$ref: '#/components/schemas/BytesOperand'}
        append: {$ref: '#/components/schemas/BytesOperand'}
        compare_and_clear: {$ref: '#/components/schemas/BytesOperand'}
      additionalProperties: false
      minProperties: 1
      maxProperties: 1
    LayerWrite:
      type: object
      properties:
        put_entry:
          type: object
          required: [table, key, value]
          properties:
            table: {type: string}
            key: {$ref: '#/components/schemas/TableKey'}
            value: {}
            ttl_ms: {type: integer, minimum: 1000, maximum: 315360000000}
            expires_at: {type: string, format: date-time}
            lease: {$ref: '#/components/schemas/Integer'}
          additionalProperties: false
        delete_entry:
          type: object
          required: [table, key]
          properties:
            table: {type: string}
            key: {$ref: '#/components/schemas/TableKey'}
          additionalProperties: false
        add_to_entry:
          type: object
          required: [table, key, number]
          properties:
            table: {type: string}
            key: {$ref: '#/components/schemas/TableKey'}
            number: {$ref: '#/components/schemas/Integer'}
          additionalProperties: false
        insert_document:
          type: object
          required: [collection, document]
          properties:
            collection: {type: string}
            document: {$ref: '#/components/schemas/JsonObject'}
            id: {type: string}
          additionalProperties: false
        put_document:
          type: object
          required: [collection, id, document]
          properties:
            collection: {type: string}
            id: {type: string}
            document: {$ref: '#/components/schemas/JsonObject'}
          additionalProperties: false
        patch_document:
          type: object
          required: [collection, id, patch]
          properties:
            collection: {type: string}
            id: {type: string}
            patch: {$ref: '#/components/schemas/Patch'}
          additionalProperties: false
        delete_document:
          type: object
          required: [collection, id]
          properties:
            collection: {type: string}
            id: {type: string}
          additionalProperties: false
        send_message:
          type: object
          required: [queue]
          properties:
            queue: {type: string}
            body: {type: string}
            body_base64: {$ref: '#/components/schemas/Base64'}
            delay_ms: {type: integer, minimum: 0}
          additionalProperties: false
        ack_message:
          type: object
          required: [queue, receipt]
          properties:
            queue: {type: string}
            receipt: {type: string}
          additionalProperties: false
        record_points:
          type: object
          required: [timeseries, points]
          properties:
            timeseries: {type: string}
            points: {type: array, items: {$ref: '#/components/schemas/Point'}}
          additionalProperties: false
      additionalProperties: false
      minProperties: 1
      maxProperties: 1
    Committed:
      type: object
      required: [revision]
      properties:
        revision: {$ref: '#/components/schemas/Revision', description: Also null if it writes to a layer.}
        results:
          type: [array, 'null']
          description: One for each write, if any is to a layer.
          items:
            type: object
            properties:
              id: {type: string}
              created: {type: boolean}
              document: {$ref: '#/components/schemas/JsonObject'}
              deleted: {type: integer}
              number: {$ref: '#/components/schemas/Int64', description: The counter's new value.}
    JsonObject: {type: object, additionalProperties: true}
    Patch:
      oneOf:
      - {$ref: '#/components/schemas/JsonObject'}
      - {type: array, items: {$ref: '#/components/schemas/JsonObject'}}
    FilterParams:
      description: A list for the filter's `?` placeholders, or an object for those like `:name`.
      oneOf:
      - {type: array, items: {}}
      - {$ref: '#/components/schemas/JsonObject'}
    TableKey:
      description: 'A string, number, boolean, null, {"uuid": TEXT}, {"base64": TEXT}, or a list of these.'
    Point:
      type: object
      required: [metric, value]
      properties:
        metric: {type: string}
        tags: {type: object, additionalProperties: {type: string}}
        time_ns: {$ref: '#/components/schemas/Integer', description: 'By default, the first free nanosecond from now.'}
        value: {type: number}
      additionalProperties: false
    Ttl:
      type: object
      required: [remaining_ms]
      properties:
        remaining_ms: {type: [integer, 'null'], description: Null for a permanent key.}
    FeedChanges:
      type: object
      required: [changes]
      properties:
        copying: {type: boolean, description: Only in the events of an initial copy; false in its last one.}
        changes:
          type: array
          items:
            type: object
            description: A table's change has `key` and `value`, and a collection's `id` and `document`.
            required: [type]
            properties:
              type: {type: string, enum: [put, delete]}
              key: {$ref: '#/components/schemas/TableKey'}
              stored_key_base64: {$ref: '#/components/schemas/Base64'}
              value: {}
              value_base64: {$ref: '#/components/schemas/Base64'}
              id: {type: string}
              document: {$ref: '#/components/schemas/JsonObject'}
              previous: {description: 'The previous value or document, if it was asked for and existed.'}
              previous_base64: {$ref: '#/components/schemas/Base64'}
    WatchMessage:
      description: A server-sent event of /v1/watch, with its `data` parsed as JSON.
      oneOf:
      - type: object
        required: [event, id, data]
        properties:
          event: {const: change}
          id: {type: string}
          data:
            type: object
            required: [events]
            properties: {events: {type: array, items: {$ref: '#/components/schemas/WatchEvent'}}}
            description: The changes of one or more whole transactions.
      - type: object
        required: [event]
        properties: {event: {const: progress}, id: {type: string}}
      - type: object
        required: [event, data]
        properties: {event: {const: problem}, data: {$ref: '#/components/schemas/Problem'}}
    WatchEvent:
      type: object
      description: A put also has the fields of an Entry.
      required: [type, revision, created]
      properties:
        type: {type: string, enum: [put, delete]}
        revision: {$ref: '#/components/schemas/Int64'}
        created: {type: boolean}
        key: {type: string}
        key_base64: {$ref: '#/components/schemas/Base64'}
        value: {type: string}
        value_base64: {$ref: '#/components/schemas/Base64'}
        number: {$ref: '#/components/schemas/Int64'}
        version: {$ref: '#/components/schemas/Int64'}
        create_revision: {$ref: '#/components/schemas/Revision'}
        mod_revision: {$ref: '#/components/schemas/Revision'}
        lease: {$ref: '#/components/schemas/Int64'}
        previous: {$ref: '#/components/schemas/Entry'}
    NumberOperand:
      type: object
      properties:
        key: {type: string}
        key_base64: {$ref: '#/components/schemas/Base64'}
        value: {type: string}
        value_base64: {$ref: '#/components/schemas/Base64'}
        number: {$ref: '#/components/schemas/Integer'}
      additionalProperties: false
    BytesOperand:
      type: object
      properties:
        key: {type: string}
        key_base64: {$ref: '#/components/schemas/Base64'}
        value: {type: string}
        value_base64: {$ref: '#/components/schemas/Base64'}
      additionalProperties: false
    Result:
      type: object
      properties:
        put:
          type: object
          required: [version, create_revision]
          properties:
            version: {$ref: '#/components/schemas/Int64'}
            create_revision: {$ref: '#/components/schemas/Revision'}
        deleted: {type: integer}
        get: {oneOf: [{$ref: '#/components/schemas/Entry'}, {type: 'null'}]}
        scan:
          type: object
          required: [entries, more]
          properties:
            entries: {type: array, items: {$ref: '#/components/schemas/Entry'}}
            more: {type: boolean}
    Lease:
      type: object
      required: [lease, ttl_ms]
      properties:
        lease: {$ref: '#/components/schemas/Int64'}
        ttl_ms: {type: integer}
        remaining_ms: {type: integer}
        keys_attached: {type: integer}
        keys: {type: array, items: {$ref: '#/components/schemas/Key'}}
    Contender:
      type: object
      required: [fencing_token]
      properties:
        name: {type: string}
        name_base64: {$ref: '#/components/schemas/Base64'}
        identity: {type: string}
        identity_base64: {$ref: '#/components/schemas/Base64'}
        fencing_token: {$ref: '#/components/schemas/Int64'}
        kind: {type: string, enum: [lock, read_lock, write_lock, election]}
        holder: {type: boolean}
        lease: {oneOf: [{$ref: '#/components/schemas/Int64'}, {type: 'null'}]}
    MessageId:
      description: Null until the first delivery if a message is delayed, or not the first of its commit.
      oneOf: [{$ref: '#/components/schemas/Int64'}, {type: 'null'}]
    Message:
      type: object
      required: [id, attempts]
      properties:
        id: {$ref: '#/components/schemas/MessageId'}
        body: {type: string}
        body_base64: {$ref: '#/components/schemas/Base64'}
        attempts: {type: integer}
        age_s: {type: [integer, 'null']}
        due_in_s: {type: integer}
        reference: {type: string, description: 'Identifies a waiting message, for /cancel.'}
        reason: {type: string, description: Why the last attempt of a dead letter failed.}
        receipt: {type: string}
    Row:
      type: object
      required: [stored_key_base64, mod_revision]
      properties:
        key: {description: The decoded key.}
        value: {description: The stored JSON.}
        value_base64:
          $ref: '#/components/schemas/Base64'
          description: Replaces a value that is not JSON.
        stored_key_base64:
          $ref: '#/components/schemas/Base64'
          description: The key to use in /v1/commit.
        mod_revision: {$ref: '#/components/schemas/Revision'}
        token: {$ref: '#/components/schemas/Token'}
    Kinds:
      type: object
      description: The kinds of fields, by their paths. Null forgets one.
      additionalProperties:
        enum: [timestamp, local-datetime, datetime, date, time, duration, decimal, float32, uuid, list, null]
    Index:
      type: object
      required: [name, fields]
      properties:
        name: {type: string}
        fields: {type: array, items: {type: string}, minItems: 1}
        unique: {type: boolean}
        covering: {type: array, items: {type: string}}
        only: {type: string, description: A filter for a partial index.}
      additionalProperties: false
    Document:
      type: object
      required: [id, document]
      properties:
        id: {type: string}
        document: {$ref: '#/components/schemas/JsonObject'}
        token: {type: string, description: Only from getDocument. Records the read for /v1/commit.}
    Stored:
      type: object
      required: [id, created]
      properties: {id: {type: string}, created: {type: boolean}}
    Series:
      type: object
      required: [metric, tags]
      properties:
        metric: {type: string}
        tags: {type: object, additionalProperties: {type: string}}
        points:
          type: array
          items:
            type: array
            prefixItems:
            - {$ref: '#/components/schemas/Int64'}
            - {type: number}
    Status:
      type: object
      required: [cluster_id, nodes, groups]
      properties:
        cluster_id: {type: string}
        nodes:
          type: array
          items:
            type: object
            required: [id, state]
            properties:
              id: {$ref: '#/components/schemas/Integer'}
              state: {type: string, enum: [online, offline]}
              addresses: {type: array, items: {type: string}}
              disk_used_percent: {type: [integer, 'null']}
        groups:
          type: array
          items:
            type: object
            required: [group, leader, voters, learners]
            properties:
              group: {type: string}
              leader: {oneOf: [{$ref: '#/components/schemas/Integer'}, {type: 'null'}]}
              voters: {type: array, items: {$ref: '#/components/schemas/Integer'}}
              learners: {type: array, items: {$ref: '#/components/schemas/Integer'}}
        shards: {type: [object, 'null'], additionalProperties: true}
        placement: {type: [object, 'null'], additionalProperties: true}
        resize: {type: [object, 'null'], additionalProperties: true}
        backup: {type: [object, 'null'], additionalProperties: true}
        integrity: {$ref: '#/components/schemas/JsonObject'}
      description: The output of `aspen cluster status --json`.
