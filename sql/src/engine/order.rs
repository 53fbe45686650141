//! Keeps the ORDER BY of a query that has a scalar subquery.
//!
//! DataFusion notes a plan's order before it moves sorts, but does not look for it below the node that runs such subqueries. It then
//! takes the outermost sort for needless if there is another below it.

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use std::sync::Arc;

/// Must be the first rule.
#[derive(Debug)]
pub struct KeepOrder;

impl PhysicalOptimizerRule for KeepOrder {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut children = Vec::from_iter(plan.children().into_iter().cloned());
        let Some(query) = children.first_mut().filter(|_| plan.is::<ScalarSubqueryExec>()) else {
            return Ok(plan);
        };
        *query = OutputRequirements::new_add_mode().optimize(query.clone(), config)?;
        plan.with_new_children(children)
    }

    fn name(&self) -> &str {
        "KeepOrder"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
