"""The blocking API. All but `calls` and `mapping` is generated from `aspen_db.aio`."""
