"""The blocking API. Its docstrings also serve `aspen_db.aio`."""
