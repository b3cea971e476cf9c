//! The methods of `Kv` that take one request, in the form that unary and pipelined calls share.
//!
//! Invariant: a call means the same in both forms, because both go through `authorization::guarded` and then through [`serve`].

use super::KvService;
use crate::admission::authorization::Incoming;
use crate::admission::budget::{ConnectionBudget, Reservation, of_unread};
use crate::admission::connection::Arrived;
use crate::admission::deadline::Deadline;
use crate::admission::permission::Permission;
use crate::admission::request_scope::RequestScope;
use crate::admission::request_trace::traced;
use prost::Message as _;
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1 as proto;
use std::pin::pin;
use std::sync::Arc;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

/// The request of such a method.
pub trait Method: UnaryRequest + RequestScope {
    /// Its name in logs.
    const OPERATION: &'static str;
    /// Its response may be refused for lack of memory. A write always gets its outcome.
    const IS_READ: bool;

    fn answer(
        self,
        kv: &KvService,
        deadline: Deadline,
        permission: &Permission,
    ) -> impl Future<Output = Result<Self::Response, Status>> + Send;
}

/// One call, without its connection.
pub struct Call<'a, Q> {
    pub message: Q,
    pub metadata: &'a MetadataMap,
    pub deadline: Deadline,
}

/// Serves an admitted call.
pub async fn serve<Q: Method>(
    kv: &KvService,
    permission: &Permission,
    call: Call<'_, Q>,
) -> Result<Response<Q::Response>, Status> {
    let answer = pin!(call.message.answer(kv, call.deadline, permission));
    traced(Q::OPERATION, &permission.request, call.metadata, answer).await
}

/// Serves an admitted unary request.
pub async fn serve_request<Q: Method>(
    kv: &KvService,
    request: Request<Q>,
) -> Result<Response<Q::Response>, Status> {
    let deadline = if Q::IS_READ {
        Deadline::of(&request)?
    } else {
        Deadline::of_write(&request)?
    };
    let permission = Permission::of(&request)?;
    let budget = Arrived::budget_of(&request);
    let (metadata, _, message) = request.into_parts();
    let call = Call {
        message,
        metadata: &metadata,
        deadline,
    };
    let mut response = serve(kv, &permission, call).await?;
    permission.charge(|| response.get_ref().encoded_len());
    if let Some(budget) = budget.filter(|_| Q::IS_READ) {
        let reservation = reserve::<Q>(response.get_ref(), &budget)?;
        response.extensions_mut().insert(Arc::new(reservation));
    }
    Ok(response)
}

/// Charges a response to its connection before it is encoded, which needs the same amount of memory again.
pub fn reserve<Q: Method>(
    response: &Q::Response,
    budget: &Arc<ConnectionBudget>,
) -> Result<Reservation, Status> {
    let bytes = response.encoded_len();
    if Q::IS_READ {
        budget.try_reserve(bytes).map_err(of_unread)
    } else {
        Ok(budget.reserve(bytes))
    }
}

impl<Q: Method> Incoming for Call<'_, Q> {
    fn message(&self) -> &impl RequestScope {
        &self.message
    }

    fn metadata(&self) -> &MetadataMap {
        self.metadata
    }

    fn write_deadline(&self) -> Result<Deadline, Status> {
        Ok(self.deadline)
    }
}

impl Method for proto::GetRequest {
    const OPERATION: &'static str = "get";
    const IS_READ: bool = true;

    fn answer(
        self,
        kv: &KvService,
        deadline: Deadline,
        permission: &Permission,
    ) -> impl Future<Output = Result<Self::Response, Status>> + Send {
        kv.get_one(self, deadline.timeout_ms(), permission)
    }
}

impl Method for proto::ScanRequest {
    const OPERATION: &'static str = "scan";
    const IS_READ: bool = true;

    fn answer(
        self,
        kv: &KvService,
        deadline: Deadline,
        _: &Permission,
    ) -> impl Future<Output = Result<Self::Response, Status>> + Send {
        kv.scan_one(self, deadline)
    }
}

impl Method for proto::PutRequest {
    const OPERATION: &'static str = "put";
    const IS_READ: bool = false;

    async fn answer(
        self,
        kv: &KvService,
        deadline: Deadline,
        permission: &Permission,
    ) -> Result<Self::Response, Status> {
        let bucket = self.bucket.clone();
        let reply = kv.put_one(self, deadline, permission).await?;
        Ok(permission.veiled(&bucket, reply))
    }
}

impl Method for proto::ApplyRequest {
    const OPERATION: &'static str = "apply";
    const IS_READ: bool = false;

    fn answer(
        self,
        kv: &KvService,
        deadline: Deadline,
        permission: &Permission,
    ) -> impl Future<Output = Result<Self::Response, Status>> + Send {
        kv.apply_one(self, deadline, permission)
    }
}

impl Method for proto::DeleteRequest {
    const OPERATION: &'static str = "delete";
    const IS_READ: bool = false;

    fn answer(
        self,
        kv: &KvService,
        deadline: Deadline,
        permission: &Permission,
    ) -> impl Future<Output = Result<Self::Response, Status>> + Send {
        kv.delete_one(self, deadline, permission)
    }
}
