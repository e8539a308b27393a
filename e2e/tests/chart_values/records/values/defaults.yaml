# The defaults of the chart.
{}
