//! A range as a stream of pages.

use std::sync::Arc;

use futures_util::stream::{self, StreamExt};

use super::{Pages, View, compile};
use crate::error::{Code, Error, Result};
use crate::proto::{KeyValue, RangeRequest, RangeResponse, RangeStreamResponse};
use crate::{Gateway, Messages};

impl Gateway {
    /// Reads a range in chunks. The last one has the header and the count.
    pub(crate) async fn range_stream(
        self: Arc<Self>,
        request: RangeRequest,
    ) -> Result<Messages<RangeStreamResponse>> {
        compile::check_range(&request)?;
        if !request.is_in_key_order() || request.has_filters() {
            let detail = "RangeStream supports neither sorting nor revision filters";
            return Err(Error::new(Code::Unimplemented, detail));
        }
        self.check_alarms(false)?;
        let state = self.prompt_state(request.serializable).await?;
        let at = View::new(&self, state).resolve(request.revision)?;
        let pages = Pages::new(request.keys(), at, !request.keys_only);
        let chunks = stream::try_unfold(Some((self, request, pages, 0)), move |open| async move {
            let Some((gateway, request, mut pages, sent)) = open else { return Ok(None) };
            let page = pages.next(&gateway, request.keys_max() - sent).await?;
            let mut kvs: Vec<KeyValue> = page.into_iter().flatten().map(Into::into).collect();
            if request.keys_only {
                kvs.iter_mut().for_each(|entry| entry.value.clear());
            }
            let sent = sent + kvs.len();
            let mut chunk = RangeResponse { kvs, ..RangeResponse::default() };
            let is_last = sent == request.keys_max() || pages.rest().is_none();
            if is_last {
                let left = gateway.count_rest(&request, &pages, sent).await?;
                (chunk.count, chunk.more) = (sent as i64 + left, left > 0 && !request.count_only);
                chunk.header = gateway.header(state.revision);
            }
            let open = (!is_last).then_some((gateway, request, pages, sent));
            Ok(Some((RangeStreamResponse { range_response: Some(chunk) }, open)))
        });
        Ok(chunks.boxed())
    }
}
